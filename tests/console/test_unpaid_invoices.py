"""The finished rule for unpaid invoices in a running service, from the upload to the mail."""

from tests.console.ledger import entry, invoice, statement, transaction
from tests.console.operating import Operator
from tests.console.week import simulated
from tests.service.channels.conftest import mailbox

__all__ = ["mailbox"]


def test_from_the_upload_to_the_mail(browser, mailbox, tmp_path, monkeypatch):
    def upload(mode, stream="", **files):
        for name, text in files.items():
            (tmp_path / f"{name}.xml").write_text(text, encoding="utf-8")
        operator.open("/upload")
        browser.find("#files").send_keys("\n".join(str(tmp_path / f"{name}.xml") for name in files))
        assert browser.find(f"input[value={mode}]").is_selected()
        operator.fill(stream=stream)
        operator.press("#upload", "Next, make an alert")

    with simulated(tmp_path, monkeypatch, []) as week:
        week.start()
        operator = Operator(browser, week, tmp_path)
        operator.sign_in()
        operator.open("/channels")
        operator.fill(host="127.0.0.1", encryption="None", port=str(mailbox.port), sender_address="alerts@example.org")
        operator.press("#new button[value=save]", "is saved")
        upload("samples", sample=invoice("S-1"), bank=statement("s0", entry(transaction("S-1"))))
        operator.look("upload")
        operator.follow("Unpaid after 30 days")
        operator.fill(address="books@example.org")
        operator.look("form")
        browser.find("#adjust summary").click()
        operator.fill(window="1", unit="hours", discount="2")
        browser.wait_for("within 1 hour or up to 1 hour before, gets no full payment from us, less 2 %", "#sentence")
        operator.look("form-adjusted")
        operator.press("button[value=save]", "Unpaid after 1 hour")

        returned = transaction("R-19", more="<RtrInf><Rsn><Cd>AC04</Cd></Rsn></RtrInf>")
        entries = (
            entry(transaction("Rechnungen r-17, R-20 vom 01.12.2026"), amount="196.00"),
            entry(transaction("R-19"), amount="98.00"),
            entry(transaction("R-18"), amount="50.00"),
            entry(returned, amount="98.00", direction="CRDT"),
        )
        upload("publish", statement=statement("s1", *entries), **{f"r{n}": invoice(f"R-{n}") for n in (17, 18, 19, 20)})
        week.until("Mon 10:00")
        (unpaid,) = mailbox.mails
        assert "No full payment followed payable invoice R-18 within 1 hour" in unpaid.html
        assert "50.00 EUR has been paid. 50.00 EUR is still owed." in unpaid.html
        assert "A payment of 98.00 EUR came back. 100.00 EUR is still owed." in unpaid.html
        operator.open("/subscriptions/Unpaid after 1 hour")
        operator.look("alert")
        operator.open("/documents?stream=ubl")
        rows = " ".join(browser.texts("#documents tbody tr"))
        assert all(state in rows for state in ("paid", "reported", "returned"))
        operator.look("documents")
        operator.open("/")
        operator.look("first-page")
        operator.press("#unanswered a", "2 reported and unanswered of")
        assert browser.texts("#documents tbody td:first-child") == ["Invoice R-19", "Invoice R-18"]
        operator.look("unanswered")
        operator.open("/documents?stream=ubl")
        operator.follow("Invoice R-17")
        operator.look("paid-invoice")
        operator.press(".payment a", "Payments for Unpaid after 1 hour")
        assert "Rechnungen r-17, R-20" in browser.find("li:target").text
        operator.look("statement")

        operator.open("/alerts/new?stream=ubl")
        operator.follow("Not paid by the customer after 30 days")
        operator.look("second-direction")
        operator.press("#separate", "Every payable invoice")
        assert "stream=ubl-sent" in browser.driver.current_url
        browser.find("#adjust summary").click()
        operator.fill(window="1", unit="hours")
        browser.wait_for("within 1 hour", "#sentence")
        operator.press("button[value=save]", "Not paid by the customer after 1 hour")
        upload("publish", "ubl-sent", **{f"a{n}": invoice(f"A-{n}", supplier="Corner Shop") for n in (1, 2)})
        upload("publish", statement=statement("s2", entry(transaction("A-1"), direction="CRDT")))
        week.until("Mon 12:00")
        subjects = [mail["Subject"] for mail in mailbox.mails]
        assert subjects == [
            "No full payment for Invoice R-18 from Paper Mill: 100.00 EUR, 50.00 EUR owed (and 1 more)",
            "No full payment for Invoice A-2 from Corner Shop: 100.00 EUR",
        ]
        operator.look_at_mail("mail-unpaid", unpaid)
