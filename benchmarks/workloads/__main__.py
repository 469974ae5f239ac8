"""`python -m benchmarks.workloads`: `sardonyx workload`, writing the column `subscription_id` as f61aa92 did."""

from sardonyx.cli import Commands
from sardonyx.cli.workload import workload

main = Commands(
    sections={"Commands": list(workload.commands.values())},
    help=workload.help,
    context_settings={"help_option_names": ["-h", "--help"], "default_map": {"make": {"id_column": "subscription_id"}}},
)

if __name__ == "__main__":
    main(prog_name="python -m benchmarks.workloads")
