"""Turns the output of `tmux capture-pane -ep` into SVG. Bars and borders are shapes, so that no font leaves gaps in them."""

import html
import itertools
import re
import sys

WIDTH, HEIGHT, MARGIN = 8, 18, 14
BACKGROUND, FOREGROUND = "#141821", "#d8dee9"
COLOURS = [BACKGROUND, "#f7768e", "#8fd19e", "#e9c178", "#7aa2f7", "#b79cf2", "#6cd0dd", FOREGROUND, "#414a5f"]
BARS = "▁▂▃▄▅▆▇█"
BORDERS = {
    "─": "m0 9h8",
    "│": "m4 0v18",
    "╭": "m4 18v-5q0-4 4-4",
    "╮": "m4 18v-5q0-4-4-4",
    "╰": "m4 0v5q0 4 4 4",
    "╯": "m4 0v5q0 4-4 4",
}
BOLD, DIM, REVERSED = 1, 2, 7

lines = sys.stdin.read().splitlines()
colour, attributes = FOREGROUND, set()
shapes, borders, right = [], [], 0
for row, line in enumerate(lines):
    x, y = 0, row * HEIGHT
    for escape, text in re.findall(r"\x1b\[([\d;]*)m|([^\x1b]+)", line):
        codes = map(int, re.findall(r"\d+", escape))
        for code in codes:
            if code == 0:
                colour, attributes = FOREGROUND, set()
            elif code == 38:
                next(codes)
                colour = COLOURS[next(codes)]
            elif code == 39:
                colour = FOREGROUND
            else:
                attributes.add(code)
        fill = "#8590a6" if DIM in attributes else colour
        if text and REVERSED in attributes:
            shapes.append(f'<rect x="{x}" y="{y}" width="{len(text) * WIDTH}" height="{HEIGHT}" fill="{fill}"/>')
            fill = BACKGROUND
        for kind, letters in itertools.groupby(text, lambda letter: "word" if "!" <= letter <= "~" else letter):
            run = "".join(letters)
            width = len(run) * WIDTH
            if kind in BARS:
                height = (BARS.index(kind) + 1) * HEIGHT / 8
                shapes.append(f'<rect x="{x}" y="{y + HEIGHT - height}" width="{width}" height="{height}" fill="{fill}"/>')
            elif kind in BORDERS:
                borders += [f"M{left} {y}{BORDERS[kind]}" for left in range(x, x + width, WIDTH)]
            elif kind != " ":
                weight = ' font-weight="bold"' if BOLD in attributes else ""
                shapes.append(f'<text x="{x}" y="{y + 13}" textLength="{width}" fill="{fill}"{weight}>{html.escape(run)}</text>')
            x += width
    right = max(right, x)

width, height = right + 2 * MARGIN, len(lines) * HEIGHT + 2 * MARGIN
print(f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}">')
print(f'<rect width="100%" height="100%" rx="10" fill="{BACKGROUND}"/>')
print(f'<g transform="translate({MARGIN} {MARGIN})" font-family="Menlo, Consolas, DejaVu Sans Mono, monospace" font-size="13.3">')
print(f'<path d="{"".join(borders)}" fill="none" stroke="{COLOURS[8]}"/><g shape-rendering="crispEdges">')
print(*shapes, "</g></g></svg>", sep="\n")
