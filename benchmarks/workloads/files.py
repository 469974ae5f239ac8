"""`sardonyx.workloads.files`, writing the column `subscription_id` as release f61aa92 did."""

from functools import partial

from sardonyx.workloads import files
from sardonyx.workloads.files import *  # noqa: F403

write = partial(files.write, id_column="subscription_id")
