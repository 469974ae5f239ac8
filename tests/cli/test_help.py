"""Help pages list commands and options under headings, and leave none out."""

import re

import click
from click.testing import CliRunner

from sardonyx.cli import main
from sardonyx.cli.help import SectionedGroup


def sections(group, *path):
    """The commands or long options below each heading of a help page."""
    text = CliRunner().invoke(group, [*path, "--help"], catch_exceptions=False).output
    found = re.findall(r"^(\w.*):\n((?:  .*\n)+)", text, re.MULTILINE)
    return {heading: re.findall(r"^  (?:-\w, )?([\w-]+)", rows, re.MULTILINE) for heading, rows in found}


def test_commands_are_grouped_by_the_way_to_run():
    listed = sections(main)
    del listed["Options"]
    assert listed["Run the service"][:2] == ["serve", "publish"]
    assert sorted(name for names in listed.values() for name in names) == sorted(main.commands)


def test_a_command_that_a_program_adds_is_listed_unless_it_is_hidden():
    group = SectionedGroup(sections={"First": [click.Command("one")]})
    group.add_command(click.Command("two"))
    group.add_command(click.Command("three", hidden=True))
    assert sections(group) == {"Options": ["--help"], "First": ["one"], "Other commands": ["two"]}


def test_each_option_of_match_is_in_one_section():
    listed = sections(main, "match")
    assert "--until" in listed["Joins and time"]
    options = [each for each in main.commands["match"].params if isinstance(each, click.Option) and not each.hidden]
    expected = ["--help", *(option.opts[-1] for option in options)]
    assert sorted(flag for flags in listed.values() for flag in flags) == sorted(expected)


def test_the_list_has_the_name_and_summary_of_each_command_itself():
    for section in main.sections.values():
        for listed in section:
            command = main.commands[listed.name]
            assert (listed.name, listed.summary) == (command.name, command.get_short_help_str(limit=200))
