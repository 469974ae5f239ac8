"""A batch's steps with a ledger of keys, without Spark."""


def play(ledger, folder, batch_id, files=()):
    run_folder = folder / "sardonyx-once/runs" / ledger.new_run(batch_id)
    run_folder.mkdir(parents=True)
    for name in files:
        (run_folder / name).touch()
    ledger.leave(batch_id, [*ledger.before(batch_id)[-1:], ledger.written(run_folder.name, batch_id, 0)])
    ledger.clean(batch_id)
