"""Plays scripts of calls on a broker, with only the API of the last release, so that it can play them too.

As a program, it reads pickled scripts from its input, and writes what `play` returns for each.
"""

import logging
import pickle
import sys
import warnings
from dataclasses import astuple

from sardonyx import Broker, BrokerSettings, Document, Subscription


def play(settings, calls):
    """For each call the refused ids, or the notifications and the failed subscriptions in their order."""
    broker = Broker(BrokerSettings(**settings))
    outcomes = []
    for method, argument in calls:
        if method == "register":
            report = broker.register_many([Subscription(**fields) for fields in argument], keep_state=False)
            outcomes.append([letter.subscription_id for letter in report.refused])
        elif method == "unregister":
            outcomes.append(broker.unregister(argument))
        else:
            if method == "advance":
                report = broker.advance(argument)
            else:
                report = broker.publish_many([Document(*fields) for fields in argument], together=False)
            letters = [letter for letter in report.dead_letters if letter.subscription_id]
            failures = [(letter.document_id, letter.subscription_id, letter.kind) for letter in letters]
            outcomes.append(([astuple(notification) for notification in report], failures))
    return outcomes


if __name__ == "__main__":
    logging.disable()
    warnings.simplefilter("ignore")
    scripts = pickle.load(sys.stdin.buffer)
    pickle.dump([play(*script) for script in scripts], sys.stdout.buffer)
