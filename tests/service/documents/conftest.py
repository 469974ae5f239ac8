"""Invoices, and the page Documents as a user reads it."""

import csv
import io
from xml.sax.saxutils import escape

from lxml import html

from sardonyx.profiles import Profile
from tests.service.tenants.conftest import site as site

UBL = Profile.load("ubl")
STREAMS = {"bills": {"profile": "ubl"}}


def invoice(number, supplier="Paper Mill", amount="61.50", issued="2026-04-30"):
    text = UBL.sample("paper.xml").decode()
    for old, new in (("77", number), ("Paper Mill", supplier), ("61.50", amount), ("2026-04-30", issued)):
        text = text.replace(f">{old}<", f">{escape(new)}<")
    return text


def upload(user, *payloads, **fields):
    files = [("files", (f"file-{position}.xml", payload)) for position, payload in enumerate(payloads)]
    return user.ask("POST", "/upload", files=files, data=fields)


def index(site):
    while site.service.stages.document_index.extend():
        pass


def pages(user, query=""):
    links = [f"/documents?{query}"]
    while links:
        yield (page := html.fromstring(user.get(links[0])))
        links = page.xpath("//a[@rel = 'next']/@href")


def names(user, query=""):
    """The first column of all pages, without the word Invoice."""
    links = [link for page in pages(user, query) for link in page.xpath("//tbody/tr/td[1]/*[1]")]
    return [link.text_content().removeprefix("Invoice ") for link in links]


def said(user, query):
    return " ".join(next(pages(user, query)).xpath("string(//main)").split())


def exported(user, query=""):
    text = user.get(f"/documents.csv?{query}")
    assert text.startswith("\ufeff")
    return list(csv.DictReader(io.StringIO(text[1:], newline="")))
