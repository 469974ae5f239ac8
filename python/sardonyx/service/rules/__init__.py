"""Alerts and rules: searches, filters, missing replies and totals that a person makes without writing a query.

An `Alert` looks for words, and a `Rule` is made of fields. Both are stored as ordinary subscriptions, in which
`alert_of` and `rule_of` recognise them. The rest of the service uses only the names that this package exports. The
modules are private, which `make lint` checks.

- **Queries.** `searches.py` writes the filter of an alert. `rule.py` writes the query of a rule, with the fields of
  `vocabulary.py` and the terms of `payments.py`, and `queries.py` reads the rule back.
- **Making a rule.** `form/` makes a rule of the fields that somebody has chosen. It takes their prefixes from
  `prefixes.py`, the element that holds them from `records.py`, and their names in all syntaxes from `widening.py`.
  `finished.py` has the rules that profiles offer.
- **Saving.** `alerts.py` saves an alert or a rule together with its endpoint. `directions.py` keeps sent and received
  invoices in separate streams, and `safeguards.py` keeps the second alert of a rule in step with it.
- **Documents that a rule cannot judge.** `coverage.py` finds them for a page, and `watch.py` reports new ones.
- **Missing payments.** `invoices/` keeps the balance of each invoice, and reports the unpaid invoices.
- **Results.** `request_states.py` says whether a request is answered, waiting or overdue, and `unanswered.py` counts
  the reported requests. The join state forgets answered requests, so `reply_search.py` looks for their stored replies.
  `excerpts.py` finds the matched records for a message.
"""

from sardonyx.service.rules.alerts import Alert, Target, alert_of, has_articles, remove_alert, save_alert
from sardonyx.service.rules.conditions import case_hints, unmet_condition
from sardonyx.service.rules.coverage import Gap, coverage_of, gaps_of
from sardonyx.service.rules.directions import (
    make_separate_stream,
    opposite_rule,
    require_one_direction,
    separate_stream,
)
from sardonyx.service.rules.excerpts import excerpt_of
from sardonyx.service.rules.finished import finished_rules, is_finished_filter
from sardonyx.service.rules.form.form import CHOICES, IncompleteError, RuleForm
from sardonyx.service.rules.form.inputs import KINDS, RuleFields
from sardonyx.service.rules.form.values import readings_of
from sardonyx.service.rules.invoices.keeper import LedgerKeeper
from sardonyx.service.rules.invoices.views import invoices_paid_by
from sardonyx.service.rules.made import made_in_form, shown_alert, shown_rule
from sardonyx.service.rules.prefixes import Prefixes
from sardonyx.service.rules.queries import rule_of
from sardonyx.service.rules.request_states import RequestState, RequestStates, states_of
from sardonyx.service.rules.rule import Rule
from sardonyx.service.rules.safeguards import (
    first_alert_of,
    ids_with_second_alerts,
    second_alert_mismatch,
    second_alerts_of,
    update_second_alerts,
)
from sardonyx.service.rules.searches import read_words, surprises
from sardonyx.service.rules.unanswered import all_unanswered, unanswered_of
from sardonyx.service.rules.watch import RuleWatch

__all__ = [
    "CHOICES",
    "KINDS",
    "Alert",
    "Gap",
    "IncompleteError",
    "LedgerKeeper",
    "Prefixes",
    "RequestState",
    "RequestStates",
    "Rule",
    "RuleFields",
    "RuleForm",
    "RuleWatch",
    "Target",
    "alert_of",
    "all_unanswered",
    "case_hints",
    "coverage_of",
    "excerpt_of",
    "finished_rules",
    "first_alert_of",
    "gaps_of",
    "has_articles",
    "ids_with_second_alerts",
    "invoices_paid_by",
    "is_finished_filter",
    "made_in_form",
    "make_separate_stream",
    "opposite_rule",
    "read_words",
    "readings_of",
    "remove_alert",
    "require_one_direction",
    "rule_of",
    "save_alert",
    "second_alert_mismatch",
    "second_alerts_of",
    "separate_stream",
    "shown_alert",
    "shown_rule",
    "states_of",
    "surprises",
    "unanswered_of",
    "unmet_condition",
    "update_second_alerts",
]
