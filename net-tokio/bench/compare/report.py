"""Formats the results of a comparison as a table and a chart."""

from collections import defaultdict
from html import escape
from statistics import median

COLORS = ["#2563eb", "#6b7280", "#b6bcc6", "#374151"]


def rounded(value: float) -> str:
    return f"{value:.1f}" if value < 20 else f"{value:,.0f}"


class Results:
    """The values of all rounds, by measurement and broker."""

    def __init__(self, brokers: list[str]) -> None:
        self.brokers = brokers
        self.rounds: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))

    def medians(self, measurement: str) -> dict[str, float]:
        rounds = self.rounds[measurement]
        return {broker: median(rounds[broker]) for broker in self.brokers if broker in rounds}

    def table(self) -> str:
        lines = [f"| measurement | {' | '.join(self.brokers)} |", "|---|" + "---:|" * len(self.brokers)]
        for measurement in self.rounds:
            medians = self.medians(measurement)
            cells = [rounded(medians[broker]) if broker in medians else "" for broker in self.brokers]
            lines.append(f"| {measurement} | {' | '.join(cells)} |")
        return "\n".join(lines)

    def chart(self, measurements: list[str]) -> str:
        """Returns an SVG image with one group of bars for each measurement."""
        shapes = []
        y = 0
        for measurement in measurements:
            y += 32
            shapes.append(f'<text x="16" y="{y}" font-weight="bold">{escape(measurement)}</text>')
            medians = self.medians(measurement)
            for color, (broker, value) in zip(COLORS, medians.items()):
                y += 20
                width = round(460 * value / max(medians.values()))
                shapes.append(f'<text x="16" y="{y}">{escape(broker)}</text>')
                shapes.append(f'<rect x="130" y="{y - 12}" width="{width}" height="15" fill="{color}"/>')
                shapes.append(f'<text x="{136 + width}" y="{y}">{rounded(value)}</text>')
        size = f'width="660" height="{y + 20}"'
        head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">'
        return "\n".join([head, f'<rect {size} fill="white"/>', *shapes, "</svg>\n"])
