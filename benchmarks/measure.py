"""How things are timed and written down."""

from __future__ import annotations

import json
import math
import os
import platform
import statistics
import textwrap
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from itertools import zip_longest
from pathlib import Path
from typing import TYPE_CHECKING, Any

from sardonyx._core import BUILD

if TYPE_CHECKING:
    from matplotlib.artist import Artist
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure as Drawing

__all__ = [
    "Figure",
    "cpu_ms_in_turns",
    "in_turns_ms",
    "machine",
    "median_ms",
    "median_ratio",
    "on_one_core",
    "peak_bytes",
    "process_tree",
    "resident_bytes",
    "spark_peaks",
    "write",
]


_MARKERS = "os^Dv<>"


@dataclass(frozen=True, slots=True)
class Figure:
    """One measured number with its bar, if it has one."""

    benchmark: str
    name: str
    value: float
    unit: str
    bar: float | None = None
    """The value that has to be reached."""
    at_least: bool = False
    """Whether the bar is a lower bound."""
    details: dict[str, Any] = field(default_factory=dict)
    at: float | None = None
    """Where on the horizontal axis it belongs, for figures that make a curve; `name` is the curve then."""
    axis: str = ""
    """What the horizontal axis counts."""
    about: str = ""
    """What it shows, in words for the page."""
    is_from_paper: bool = False
    """Whether a paper states the value. Its curve is dashed, in the colour of the measured curve of the same name."""
    caption: str = ""
    """A sentence that a chart of curves shows below its title."""

    @property
    def series(self) -> str:
        """The name, marked if the value is a paper's."""
        return f"paper: {self.name}" if self.is_from_paper else self.name

    @property
    def label(self) -> str:
        """The name, with the place on the horizontal axis if there is one."""
        return self.series if self.at is None else f"{self.series}, {self.at:,.10g} {self.axis}"

    @property
    def reached(self) -> bool | None:
        """Whether the bar is reached; None without one."""
        if self.bar is None:
            return None
        return self.value >= self.bar if self.at_least else self.value <= self.bar


def median_ms(work: Callable[[], object], rounds: int, per: int = 1) -> float:
    """Median wall time of `work`, in milliseconds per item if it handles `per` items."""
    times = []
    for _ in range(rounds):
        began = time.perf_counter()
        work()
        times.append((time.perf_counter() - began) * 1000 / per)
    return statistics.median(times)


def in_turns_ms(works: Sequence[Callable[[], object]], rounds: int, per: int = 1) -> list[list[float]]:
    """Wall times of each of the works, as `median_ms` has them, but in turns.

    What is compared is so measured side by side: the speed of a machine that others use, too, changes within seconds.
    """
    times: list[list[float]] = [[] for _ in works]
    for _ in range(rounds):
        for work, own in zip(works, times, strict=True):
            own.append(median_ms(work, 1, per))
    return times


def cpu_ms_in_turns[Key](works: Mapping[Key, Callable[[], object]], rounds: int, per: int = 1) -> dict[Key, float]:
    """The median CPU time of each work, in milliseconds per item. In each round, every work runs once."""
    times: dict[Key, list[float]] = {name: [] for name in works}
    for _ in range(rounds):
        for name, work in works.items():
            began = time.process_time()
            work()
            times[name].append((time.process_time() - began) * 1000 / per)
    return {name: statistics.median(own) for name, own in times.items()}


def median_ratio(times: Sequence[float], others: Sequence[float]) -> float:
    """Median of the ratios of times that were measured in turns."""
    return statistics.median(time / other for time, other in zip(times, others, strict=True))


def resident_bytes() -> int:
    """Resident memory of this process, in bytes."""
    pages = int(Path("/proc/self/statm").read_text(encoding="ascii").split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


def peak_bytes(pid: int) -> int:
    """The peak RSS of a process so far."""
    status = Path(f"/proc/{pid}/status").read_text(encoding="ascii")
    return int(status.partition("VmHWM:")[2].split()[0]) * 1024


def process_tree(root: int) -> list[int]:
    """The pids of a process and its descendants, parents first. Any of them may have ended since."""
    pids = [root]
    for pid in pids:
        with suppress(OSError):  # the process has ended
            for thread in Path(f"/proc/{pid}/task").iterdir():
                with suppress(OSError):  # the thread has ended
                    pids += map(int, (thread / "children").read_text(encoding="ascii").split())
    return pids


@contextmanager
def on_one_core(round_number: int) -> Iterator[None]:
    """Run this process and its descendants on the same core during the block. Successive rounds use the cores in turn.

    One core of a virtual machine can be twice as slow as another for many seconds. On an idle machine each process
    stays on its core, so a ratio between processes would otherwise compare the cores.
    """
    cores = sorted(os.sched_getaffinity(0))
    try:
        _set_affinity([cores[round_number % len(cores)]])
        yield
    finally:
        _set_affinity(cores)


def _set_affinity(cores: Sequence[int]) -> None:
    for pid in process_tree(os.getpid()):
        with suppress(FileNotFoundError):  # the process has ended
            for thread in Path(f"/proc/{pid}/task").iterdir():
                with suppress(ProcessLookupError):  # the thread has ended
                    os.sched_setaffinity(int(thread.name), cores)


def spark_peaks(title: str, driver: int) -> list[Figure]:
    """Peak RSS so far of a PySpark driver in local mode, its JVM, and the largest Python worker that still runs."""
    peaks = {"driver": peak_bytes(driver), "JVM": 0, "largest Python worker": 0}
    for pid in process_tree(driver)[1:]:
        with suppress(OSError, IndexError):  # the process has ended
            is_jvm = Path(f"/proc/{pid}/comm").read_text(encoding="utf-8") == "java\n"
            name = "JVM" if is_jvm else "largest Python worker"
            peaks[name] = max(peaks[name], peak_bytes(pid))
    return [Figure(title, f"peak RSS, {name}", peak / 1e6, "MB") for name, peak in peaks.items()]


def machine() -> dict[str, Any]:
    """What the numbers were measured on."""
    model = next(
        (
            line.split(":", 1)[1].strip()
            for line in Path("/proc/cpuinfo").read_text(encoding="ascii").splitlines()
            if line.startswith("model name")
        ),
        platform.processor(),
    )
    return {
        "processor": model,
        "cores": len(os.sched_getaffinity(0)),
        "load_before": os.getloadavg()[0],
        "python": platform.python_version(),
        "system": platform.system(),
        "core": BUILD,
        "date": time.strftime("%Y-%m-%d", time.gmtime()),
    }


def _row(figure: Figure) -> str:
    bar = "" if figure.bar is None else f"{'≥' if figure.at_least else '≤'} {figure.bar:g}"
    verdict = {None: "", True: "reached", False: "**missed**"}[figure.reached]
    return f"| {figure.benchmark} | {figure.label} | {figure.value:,.3f} {figure.unit} | {bar} | {verdict} |"


def write(
    figures: list[Figure],
    failures: dict[str, str],
    folder: Path,
    about: dict[str, Any],
    redraw: Iterable[Figure] | None = None,
) -> Path:
    """Write `results.json`, `results.md` and a chart for each benchmark, and return the page.

    `failures` has the reason for each benchmark that broke off. With `redraw`, only the charts of these figures are
    drawn, since a chart takes far longer than the two files.
    """
    folder.mkdir(parents=True, exist_ok=True)
    entries = [{**asdict(figure), "reached": figure.reached} for figure in figures]
    content = {"machine": about, "figures": entries, "failures": failures}
    (folder / "results.json").write_text(json.dumps(content, indent=1), encoding="utf-8")
    lines = ["# Benchmark results", "", ", ".join(f"{name}: {value}" for name, value in about.items()), ""]
    lines += [f"- **{name} broke off**: {reason}" for name, reason in failures.items()]
    # Ratios travel between machines, absolute numbers do not.
    ratios = [figure for figure in figures if figure.unit == "times"]
    others = [figure for figure in figures if figure.unit != "times"]
    for title, some in (("Ratios", ratios), ("Absolute numbers", others)):
        lines += [f"## {title}", "", "| benchmark | figure | value | bar | |", "|---|---|---|---|---|"]
        lines += [*map(_row, some), ""]
    said = dict.fromkeys((figure.benchmark, figure.about) for figure in figures if figure.about)
    if said:
        lines += ["## In words", "", *(f"- {benchmark}: {about}." for benchmark, about in said), ""]
    for benchmark in dict.fromkeys(figure.benchmark for figure in (figures if redraw is None else redraw)):
        _draw([figure for figure in figures if figure.benchmark == benchmark], folder / _chart_name(benchmark))
    for benchmark in dict.fromkeys(figure.benchmark for figure in figures):
        lines.append(f"![{benchmark}]({_chart_name(benchmark)})")
    page = folder / "results.md"
    page.write_text("\n".join(lines) + "\n", encoding="utf-8")
    return page


def _chart_name(benchmark: str) -> str:
    return f"{benchmark.replace(' ', '-').replace(',', '').replace('/', '-')}.png"


def _draw(figures: list[Figure], path: Path) -> None:
    """Draw the figures of one benchmark, as curves if any has a place on an axis, and otherwise as bars."""
    from matplotlib.backends.backend_agg import FigureCanvasAgg
    from matplotlib.figure import Figure as Drawing
    from PIL import Image

    drawing = Drawing()
    (_draw_curves if any(figure.at is not None for figure in figures) else _draw_bars)(figures, drawing)
    pixels, size = FigureCanvasAgg(drawing).print_to_buffer()
    # A palette makes the file about a third as large.
    Image.frombytes("RGBA", size, pixels).convert("RGB").quantize(128, Image.Quantize.MAXCOVERAGE).save(path)


def _plot_series(figures: list[Figure], axes: Axes) -> tuple[list[Artist], list[Artist]]:
    """Plot the curves, and a horizontal line for each figure without a place. Returns our lines and the paper's."""
    styles = {name: number for number, name in enumerate(dict.fromkeys(figure.name for figure in figures))}
    measured: list[Artist] = []
    from_paper: list[Artist] = []
    for series in dict.fromkeys(figure.series for figure in figures):
        points = sorted((figure for figure in figures if figure.series == series), key=lambda figure: figure.at or 0)
        first = points[0]
        style: dict[str, Any] = {"color": f"C{styles[first.name]}", "label": series}
        if first.at is None:
            style["label"] = f"{series} ({first.value:,.3g})" if first.is_from_paper else series
            line = axes.axhline(first.value, linestyle="--", linewidth=1, **style)
        else:
            style["marker"] = _MARKERS[styles[first.name] % len(_MARKERS)]
            if first.is_from_paper:
                style |= {"linestyle": "--", "linewidth": 1, "markerfacecolor": "none", "markersize": 9}
            (line,) = axes.plot([point.at for point in points], [point.value for point in points], **style)
        (from_paper if first.is_from_paper else measured).append(line)
    return measured, from_paper


def _draw_curves(figures: list[Figure], drawing: Drawing) -> None:
    from matplotlib.lines import Line2D
    from matplotlib.ticker import LogLocator

    axes = drawing.subplots()
    curves = [figure for figure in figures if figure.at is not None]
    levels = [figure for figure in figures if figure.at is None and figure.unit == curves[0].unit]
    measured, from_paper = _plot_series([*curves, *levels], axes)
    places = sorted({figure.at or 0 for figure in curves})
    values = [figure.value for figure in figures if figure.unit == curves[0].unit]
    is_linear = curves[0].unit.startswith("%") or max(values) < 3 * min(values)
    # With two logarithmic axes, proportional growth is a straight line.
    if places[0] > 0 and not (is_linear and places[-1] <= 10 * places[0]):
        axes.set_xscale("log")
    if places[0] <= 0 or places[-1] < 100 * places[0]:
        # A paper's places may be too close to ours for their labels.
        axes.set_xticks(sorted({figure.at or 0 for figure in curves if not figure.is_from_paper}))
    if is_linear:
        axes.set_ylim(bottom=0)
    else:
        axes.set_yscale("log")
        low, high = axes.get_ylim()
        axes.set_ylim(low / 1.5, high * 1.5)
        axes.yaxis.set_major_locator(LogLocator(subs=(1, 2, 5) if high < 300 * low else (1,), numticks=12))
    axes.minorticks_off()
    for axis in (axes.xaxis, axes.yaxis):
        axis.set_major_formatter("{x:,.10g}")
    axes.grid(color="0.92")
    axes.spines[["top", "right"]].set_visible(False)
    axes.set(xlabel=curves[0].axis, ylabel=curves[0].unit)
    caption = textwrap.wrap(next((figure.caption for figure in figures if figure.caption), ""), 95)
    axes.set_title("\n".join(caption), fontsize="small", color="0.3")
    if from_paper:
        # Blank entries give both columns the same length, so that the second one has only the paper's values.
        blank = Line2D([], [], linestyle="none", label=" ")
        rows = list(zip_longest(measured, from_paper, fillvalue=blank))
        entries = [ours for ours, _ in rows] + [theirs for _, theirs in rows]
        columns = 2
    else:
        entries = measured
        columns = max(1, min(4, 95 // (max(len(str(line.get_label())) for line in entries) + 8)))
    # Fixed margins, in inches, take a third of the time of an automatic layout.
    above = 0.4 + 0.16 * len(caption)
    below = 0.6 + 0.2 * math.ceil(len(entries) / columns)
    height = above + (3.3 if from_paper else 2.65) + below
    drawing.set(size_inches=(7, height), dpi=160)
    drawing.subplots_adjust(left=0.14, right=0.96, bottom=below / height, top=1 - above / height)
    drawing.suptitle(curves[0].benchmark, x=0.55, y=1 - 0.1 / height)
    drawing.legend(handles=entries, loc="lower center", ncols=columns, fontsize="small", frameon=False)


def _draw_bars(figures: list[Figure], drawing: Drawing) -> None:
    drawing.set(size_inches=(9, 0.6 * len(figures) + 1.2), layout_engine="tight")
    axes = drawing.subplots()
    labels = [f"{figure.series} ({figure.unit})" for figure in figures]
    colours = ["0.7" if figure.is_from_paper else "#345d7e" for figure in figures]
    bars = axes.barh(labels, [figure.value for figure in figures], color=colours)
    axes.bar_label(bars, fmt="{:,.2f}", padding=3)
    for place, figure in enumerate(figures):
        if figure.bar is not None:
            axes.plot([figure.bar, figure.bar], [place - 0.4, place + 0.4], color="#b3402a")
    # Bars on a logarithmic axis start at an arbitrary value, which would exaggerate small differences.
    if max(bars.datavalues) > 10 * min(bars.datavalues):
        axes.set_xscale("log")
    axes.xaxis.set_major_formatter("{x:,.10g}")
    axes.minorticks_off()
    axes.spines[["top", "right"]].set_visible(False)
    axes.invert_yaxis()
    has_bar = any(figure.bar is not None for figure in figures)
    axes.set_title(f"{figures[0].benchmark} (line: the bar to reach)" if has_bar else figures[0].benchmark)
