"""XML inside other formats: mail and MIME multipart messages, PDF attachments, and PKCS #7 signed data."""

from __future__ import annotations

import base64
import io
import logging
import re
from collections.abc import Iterator
from email import message_from_bytes, policy
from email.errors import CloseBoundaryNotFoundDefect
from email.message import Message
from functools import cache

from sardonyx.errors import DocumentError, LimitError
from sardonyx.inputs.archives import Entry
from sardonyx.inputs.charsets import apply_charset
from sardonyx.inputs.streams import Budget, Stream, format_errors, unreadable

__all__ = ["MIME", "PDF", "PKCS7", "NoXmlError", "mime_entries", "pdf_entries", "signed_content"]

MIME, PDF, PKCS7 = "MIME", "PDF", "PKCS #7"
"""The names that `container_format` gives these formats."""

_logger = logging.getLogger("sardonyx")
_MBOX_SEPARATOR = re.compile(rb"^From \S+ +\w{3} \w{3} +\d[^\n]*\n", re.MULTILINE)
_XML_TEXT = re.compile(
    rb"(?:\xef\xbb\xbf)?\s*+(?:<\?xml|<(?!(?i:html)\b)([\w:.-]++)(?:(?:\s[^<>]*)?/>|[\s>].*</\1>)\s*\Z)", re.DOTALL
)
"""A part that is XML whatever its type: it begins with a declaration, or is one element."""
_SIGNATURES = ("application/pkcs7-signature", "application/x-pkcs7-signature", "application/pgp-signature")


class NoXmlError(Exception):
    """A file is in order, but no XML can be taken from it. Inside an archive or a mail, such a file is skipped."""


def mime_entries(content: Stream, budget: Budget) -> Iterator[Entry]:
    """The attachments and XML parts of a mail, a mailbox or a multipart body; raises `DocumentError`, `NoXmlError`.

    A part without a file name is named by its number. In a mailbox, the number of the mail comes first.
    """
    data, count = _whole(MIME, content, budget), 0
    if data.startswith(b"--"):  # the header that names the boundary was part of an HTTP request
        data = b'Content-Type: multipart/related; boundary="%s"\r\n\r\n%s' % (data[2 : data.find(b"\n")].strip(), data)
    budget.check(members=data.count(b"\n--"))
    is_mailbox = _MBOX_SEPARATOR.match(data) is not None
    for number, mail in enumerate(_MBOX_SEPARATOR.split(data)[1:] if is_mailbox else [data], 1):
        try:
            with format_errors(MIME):
                parts = list(_parts(message_from_bytes(mail, policy=policy.default)))
        except DocumentError as error:
            if not is_mailbox:
                raise
            count += 1
            yield str(number), Stream((), error)
            continue
        for name, payload in parts:
            count += 1
            yield f"{number}/{name}" if is_mailbox else name, _member(payload, budget)
    if not count:
        raise NoXmlError("the mail or MIME message has neither an attachment nor an XML part")


def _parts(mail: Message) -> Iterator[tuple[str, bytes]]:
    if any(isinstance(defect, CloseBoundaryNotFoundDefect) for part in mail.walk() for defect in part.defects):
        raise EOFError
    leaves = (part for part in mail.walk() if not part.is_multipart())
    for number, part in enumerate(leaves, 1):
        kind, name, payload = part.get_content_type(), part.get_filename(), part.get_payload(decode=True)
        assert isinstance(payload, bytes)
        is_xml = kind.endswith(("/xml", "+xml")) or _XML_TEXT.match(payload) is not None
        is_body = not name and kind.startswith("text/") and (kind == "text/html" or not is_xml)
        if not is_body and kind not in _SIGNATURES:
            name = name or f"{number}{'.xml' if is_xml else ''}"
            charset = part.get_content_charset() if is_xml else None
            yield name, apply_charset(payload, charset and f"text/xml; charset={charset}", trust_document=True)


def pdf_entries(content: Stream, budget: Budget) -> Iterator[Entry]:
    """The attachments of a PDF file, such as a Factur-X invoice; raises `DocumentError`, `NoXmlError`."""
    data, count = _whole(PDF, content, budget), 0
    try:
        from pypdf import PasswordType, PdfReader
    except ModuleNotFoundError:
        raise _missing("a PDF file, whose attachments are read with pypdf") from None
    with format_errors(PDF):
        reader = PdfReader(io.BytesIO(data))
        if reader.is_encrypted and reader.decrypt("") == PasswordType.NOT_DECRYPTED:
            raise unreadable("the PDF file needs a password: decrypt it first")
        for attachment in reader.attachment_list:
            count += 1
            yield str(attachment.alternative_name or attachment.name), _member(attachment.content, budget)
    if not count:
        raise NoXmlError("the PDF file has no attachment")


def signed_content(content: Stream, budget: Budget) -> Stream:
    """What a PKCS #7 (CMS) file in DER, PEM or Base64 signs; raises `DocumentError`, `NoXmlError`."""
    data = _whole(PKCS7, content, budget)
    try:
        from asn1crypto.cms import ContentInfo
    except ModuleNotFoundError:
        raise _missing("a PKCS #7 signed file, which is read with asn1crypto") from None
    with format_errors(PKCS7):
        info = ContentInfo.load(data if data.startswith(b"\x30") else base64.b64decode(re.sub(rb"-----.*", b"", data)))
        if info["content_type"].native != "signed_data":
            raise unreadable("the PKCS #7 data is encrypted, or is otherwise no signed file: decrypt it first")
        signed = info["content"]["encap_content_info"]["content"]
        payload = None if signed.native is None else bytes(signed)
    if payload is None:
        raise NoXmlError("the PKCS #7 file is a detached signature or a list of certificates")
    _say_that_signatures_are_not_verified()
    return Stream(budget.charge([payload]))


@cache
def _say_that_signatures_are_not_verified() -> None:
    _logger.warning("the content of PKCS #7 signed files is read, but their signatures are not verified")


def _whole(name: str, content: Stream, budget: Budget) -> bytes:
    """These formats are read in memory."""
    limit = budget.limits.document_bytes
    if len(data := content.read_fully(limit + 1)) > limit:
        raise LimitError(f"the {name} data has more than {limit:,} bytes: raise limits.document_bytes")
    return data


def _member(payload: bytes, budget: Budget) -> Stream:
    budget.members += 1
    budget.check()
    return Stream(budget.charge([payload]))


def _missing(what: str) -> NoXmlError:
    return NoXmlError(f"it is {what}: pip install 'sardonyx[wrappers]'")
