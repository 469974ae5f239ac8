"""A deterministic simulation of time in joins.

From a seed, `world` writes what happened and `delivery` disturbs how it arrives. A runner plays that scenario, and
`properties` compares the outcome with `oracle`, which knows only the world. `checking` shrinks what fails.

    python -m tests.support.simulator engine 7 ties backlogs
"""
