"""The names of the rules that profiles offer ready-made, and the subjects of their mails."""

from tests.console.forms import Form
from tests.console.ledger import statement
from tests.service.added_feeds.conftest import site, until
from tests.service.channels.conftest import mailbox

__all__ = ["mailbox", "site"]

OVERDRAWN = "/alerts/new?stream=camt&profile=camt&finished=Overdrawn account"
OVERDRAFT = "<Bal><Tp><CdOrPrtry><Cd>CLBD</Cd></CdOrPrtry></Tp><Amt Ccy='EUR'>5</Amt><CdtDbtInd>DBIT</CdtDbtInd></Bal>"


def test_a_finished_rule_is_named_after_its_title_until_it_is_adjusted(site, mailbox):
    def names():
        return sorted(each.shown_name for each in site.service.subscriptions())

    def save_with_limit(path, limit):
        form = Form(user, path)
        form.save(value=[limit if value == "0" else value for value in form.values["value"]])

    user = site.start(streams={"camt": {"profile": "camt"}}, channels={"mail": {"url": mailbox.url()}})
    for _ in range(2):  # a double click
        Form(user, OVERDRAWN).save(to="channel:mail", address="ana@example.org")
    user.publish("camt", "s", statement("S1", OVERDRAFT))
    until(lambda: mailbox.mails)
    assert mailbox.mails[0]["Subject"].startswith("Overdrawn account: Bank message S1")
    Form(user, "/alerts/new?alert=Overdrawn account").save(when="hourly")
    save_with_limit(OVERDRAWN, "100")
    assert names() == ["Closing balance is below 100", "Overdrawn account"]
    save_with_limit("/alerts/new?alert=Overdrawn account", "50")
    assert names() == ["Closing balance is below 100", "Closing balance is below 50"]
