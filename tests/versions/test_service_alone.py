"""The console's upload in an environment that has only the extra `service`."""

import io
import shutil

import httpx2
import pytest
from pypdf import PdfWriter

from sardonyx.profiles import Profile
from tests.support.environments import Environment, packed_wheel

pytestmark = [pytest.mark.versions, pytest.mark.timeout(600)]


def test_the_console_reads_a_pdf_invoice(tmp_path):
    writer = PdfWriter()
    writer.add_attachment("factur-x.xml", Profile.load("ubl").sample("crane-cii.xml"))
    writer.encrypt("", "owner", algorithm="AES-256")  # as for an invoice that is only write-protected
    writer.write(invoice := io.BytesIO())
    environment = Environment(tmp_path, f"{packed_wheel(tmp_path)}[service]")
    with environment.running("serve --port 0") as process:
        url = process.stdout.readline().split()[-1]
        headers = {"Authorization": f"Bearer {(tmp_path / 'sardonyx-data' / 'key').read_text().strip()}"}
        with httpx2.Client(base_url=url, headers=headers, timeout=120, trust_env=False) as client:
            response = client.post("/upload", files={"files": ("invoice.pdf", invoice.getvalue())})
    shutil.rmtree(tmp_path / "venv")
    assert "Added 1 sample to the stream ubl" in response.text
