"""Cuts a failing scenario down to the subscriptions, disturbances and events that it needs."""

from dataclasses import replace

from tests.support.generators.reduce import fewer, smallest


def shrink(scenario, fails, seconds):
    """A scenario that still fails, and has no failing scenario one cut below it unless the time ran out."""
    return smallest(scenario, _smaller, fails, seconds)


def _smaller(scenario):
    world = scenario.world
    for queries in fewer(world.queries):
        names = {None, *(query.id for query in queries)}
        if all(query.producer in names for query in queries):
            yield replace(scenario, world=replace(world, queries=queries))
    for disturbances in [(), *fewer(scenario.disturbances)] if scenario.disturbances else ():
        yield replace(scenario, disturbances=disturbances)
    for events in fewer(world.events):
        yield replace(scenario, world=replace(world, events=events))
