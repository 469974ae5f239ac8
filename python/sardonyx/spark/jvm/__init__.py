"""All that Sardonyx uses of Spark beyond its public interfaces: private members of PySpark, and objects of the JVM.

The functions here take and return plain values, and need a classic session. Where a Spark lacks a member, they raise
`access.MissingMemberError`, of which a caller that can do without makes a warning. `make lint` refuses such uses in
other packages.
"""
