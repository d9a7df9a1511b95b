"""Draws latency against the size of a change as SVG, with logarithmic axes."""

import math

from tables import LABELS, Data

WIDTH, HEIGHT = 640, 360
LEFT, RIGHT, TOP, BOTTOM = 70, 610, 20, 305
# The colour and the dashes of each line.
STYLES = {"ed25519": ("#0072b2", "none"), "ecdsa": ("#d55e00", "7 4")}


class Axis:
    """Spans whole powers of ten between two coordinates."""

    def __init__(self, values: list[float], start: int, end: int) -> None:
        self.low = math.floor(math.log10(min(values)))
        self.high = max(math.ceil(math.log10(max(values))), self.low + 1)
        self.start, self.end = start, end

    def at(self, value: float) -> float:
        return round(self.start + (self.end - self.start) * (math.log10(value) - self.low) / (self.high - self.low), 1)

    def ticks(self) -> list[tuple[float, str]]:
        return [(self.at(10**power), f"{10**power:,}") for power in range(self.low, self.high + 1)]


def svg(rows: list[Data]) -> str:
    hosts = Axis([row["hosts"] for row in rows], LEFT, RIGHT)
    seconds = Axis([row["seconds"] for row in rows], BOTTOM, TOP)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{HEIGHT}" viewBox="0 0 {WIDTH} {HEIGHT}"',
        '  role="img" font-family="sans-serif" font-size="13" text-anchor="middle">',
        "<title>Latency against the size of a change</title>",
        '<rect width="100%" height="100%" fill="white"/>',
        f'<text x="{(LEFT + RIGHT) / 2}" y="{HEIGHT - 12}">Hosts added</text>',
        f'<text transform="translate(18 {(TOP + BOTTOM) / 2}) rotate(-90)">Seconds until served</text>',
    ]
    for x, label in hosts.ticks():
        parts.append(f'<path d="M{x} {TOP}V{BOTTOM}" stroke="#ddd"/><text x="{x}" y="{BOTTOM + 20}">{label}</text>')
    for y, label in seconds.ticks():
        parts.append(f'<path d="M{LEFT} {y}H{RIGHT}" stroke="#ddd"/>')
        parts.append(f'<text x="{LEFT - 8}" y="{y}" dy="4" text-anchor="end">{label}</text>')
    for index, (algorithm, (colour, dashes)) in enumerate(STYLES.items(), 1):
        points = [(hosts.at(row["hosts"]), seconds.at(row["seconds"])) for row in rows if row["algorithm"] == algorithm]
        line, legend = "L".join(f"{x} {y}" for x, y in points), TOP + 20 * index
        stroke = f'fill="none" stroke="{colour}" stroke-width="2" stroke-dasharray="{dashes}"'
        parts.append(f'<path d="M{LEFT + 15} {legend}h30M{line}" {stroke}/>')
        parts.append(f'<text x="{LEFT + 52}" y="{legend + 4}" text-anchor="start">{LABELS[algorithm]}</text>')
        parts += [f'<circle cx="{x}" cy="{y}" r="3" fill="{colour}"/>' for x, y in points]
    return "\n".join([*parts, "</svg>\n"])
