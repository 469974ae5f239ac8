"""A join that first appears in a batch which Spark's driver has logged gets the placement of that batch's release."""

from pathlib import Path

import pytest

from sardonyx import Broker, _core
from sardonyx.errors import IndexFormatError
from tests.releases.archives import extract
from tests.releases.writers.shared_joins import FAMILIES, FIRST, SETTINGS, subscription


@pytest.mark.parametrize(("release", "numbering"), [("cc5db0b", 4), ("30c70b4", 5)])
def test_new_joins_get_the_placements_that_the_release_has_saved(release, numbering, tmp_path):
    extract(Path(__file__).with_name("fixtures") / release / "shared_joins" / "states.tar.xz", tmp_path)
    distinct = set()
    for name in FAMILIES:
        broker = Broker(SETTINGS)
        assert not broker.register_many(subscription(name, number) for number in FIRST).refused
        placements = _core.upgrade_placements(broker.index, numbering, None)
        broker.index.place_joins(placements)
        broker.restore_state(tmp_path / name / "joins.state")
        assert broker.index.join_placements() == placements, name
        distinct.add(placements)
    assert len(distinct) > 5


def test_a_later_numbering_is_refused():
    with pytest.raises(IndexFormatError, match="newer release"):
        _core.upgrade_placements(Broker().index, 6, None)
    with pytest.raises(IndexFormatError, match="newer release"):
        _core.upgrade_witnesses(Broker().index, 6, [])
