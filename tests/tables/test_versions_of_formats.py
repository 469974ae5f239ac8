"""A saved draft meets documents in another namespace, as a new version of a format has."""

import re
import warnings

import pytest

from sardonyx import Broker, read_tables


def order(root="urn:shop:1", extension="urn:gift:1", more=""):
    values = "".join(f"<f{number}>text</f{number}>" for number in range(12))
    return f"<order xmlns='{root}' xmlns:g='{extension}' id='A'>{values}<g:note>Hi</g:note>{more}</order>"


@pytest.fixture
def draft(tmp_path):
    read_tables([order()]).save_fields(tmp_path / "draft.yaml")
    return tmp_path / "draft.yaml"


def messages(documents, draft):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        read_tables(documents, draft)["documents"]
    return [str(each.message) for each in caught]


@pytest.mark.parametrize("old_documents", [0, 1])
@pytest.mark.parametrize(
    ("document", "cause"),
    [
        (order("urn:shop:2"), "<order> is in the namespace 'urn:shop:2', but the fields expect the namespace 'urn:sh"),
        (order(extension="urn:gift:2"), "<note> is in the namespace 'urn:gift:2', but"),
        (order(""), "<order> is in no namespace, but"),
    ],
    ids=["root", "extension", "none"],
)
def test_one_message_names_the_namespace_and_a_remedy_that_works(draft, document, cause, old_documents, caplog):
    documents = [document, *[order()] * old_documents]
    (message,) = messages(documents, draft)
    assert cause in message
    text = draft.read_text()
    if binding := re.search(r'write "(\w+)": (\[.*]) in', message):
        draft.write_text(re.sub(rf"(?m)^    {binding[1]}: .*", f"    {binding[1]}: {binding[2]}", text))
    else:
        assert message.endswith("ignore_namespaces")
        draft.write_text(text.replace("field_options:", "field_options:\n  ignore_namespaces: true"))
    assert (messages(documents, draft), caplog.messages) == ([], [])


def test_an_element_of_another_vocabulary_is_no_new_version(draft):
    (message,) = messages([order(more="<f1 xmlns='urn:other'>text</f1>")], draft)
    assert "namespace" not in message


def test_a_document_of_another_format_is_still_named(draft):
    blank, rescued = messages([order(), order("urn:shop:2"), "<html><body>502</body></html>"], draft)
    assert blank.startswith("2 documents have none of the fields")
    assert "<order> is in the namespace 'urn:shop:2'" in rescued


def test_a_batch_gives_one_warning_too(draft):
    with pytest.warns(UserWarning, match="<order> is in the namespace 'urn:shop:2'") as caught:
        Broker().match_batch([order("urn:shop:2")], fields=draft)
    assert len(caught) == 1
