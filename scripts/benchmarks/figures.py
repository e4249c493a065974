"""What a suite measures, and the table that compares the figures of several programs or sizes."""

import math
import statistics
from dataclasses import dataclass, replace


@dataclass
class Figure:
    """A cost, so lower is better; only with a unit that ends in `/s` is higher better."""

    name: str
    value: float
    unit: str

    def __str__(self) -> str:
        return f"{number(self.value)} {self.unit}".rstrip()


def number(value: float) -> str:
    """Three significant digits or more, and never an exponent."""
    if not value or not math.isfinite(value):
        return f"{value:.0f}"
    return f"{value:,.{max(0, 2 - math.floor(math.log10(abs(value))))}f}"


def ratio(figure: Figure, base: Figure) -> str:
    """How `figure` compares with `base`."""
    if figure.value == base.value:
        return "same"
    if not (figure.value > 0 and base.value > 0):
        return ""
    times = max(figure.value / base.value, base.value / figure.value)
    is_better = (figure.value > base.value) == figure.unit.endswith("/s")
    return f"{number(times)}x {'better' if is_better else 'worse'}"


def medians(figures: list[Figure]) -> dict[str, Figure]:
    """One figure for each name."""
    return {
        figure.name: replace(figure, value=statistics.median(one.value for one in figures if one.name == figure.name))
        for figure in figures
    }


def table(columns: dict[str, list[Figure]]) -> None:
    """Prints a row for each name of a figure, and compares each later column with the first."""
    first, *later = columns
    named = {key: medians(figures) for key, figures in columns.items()}
    rows = [["", first, *(cell for key in later for cell in (key, f"{key} is"))]]
    for name in dict.fromkeys(name for figures in named.values() for name in figures):
        base = named[first].get(name)
        rows.append([name, str(base or "-")])
        for key in later:
            figure = named[key].get(name)
            rows[-1] += [str(figure or "-"), ratio(figure, base) if figure and base else ""]
    widths = [max(map(len, cells)) for cells in zip(*rows, strict=True)]
    for name, *cells in rows:
        padded = (cell.rjust(width) for cell, width in zip(cells, widths[1:], strict=True))
        print("   ".join([name.ljust(widths[0]), *padded]).rstrip(), flush=True)
