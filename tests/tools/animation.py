"""Renders the README animation, a GIF of the store kill demo that embeds a digest of its frames."""

import asyncio
import hashlib
import os
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import Any

from console.demo.tape.camera import draw_frames
from console.model.view import View

SIZE = (120, 40)
VIEW_STEP, SPEED, LAST_FRAME_S = 4, 2.0, 4.0  # one view per simulated second, played at 2x speed
FONT_SIZE, CELL_SIZE = 15, (9, 18)
FONT_VARIABLE, FONT_NAME = "CHAOS_FONT", "DejaVuSansMono.ttf"
Frame = tuple[float, str]  # timestamp and terminal output


def record_frames(views: Sequence[View]) -> list[Frame]:
    """Render the demo views as frames, skipping those that have no regions or live traffic yet."""
    running = [view for view in views if view.cluster.region_list.regions and view.impact.is_traffic_live]
    timed = [(view.now, view) for view in running[::VIEW_STEP]]

    async def record() -> list[Frame]:
        return [frame async for frame in draw_frames(timed, SIZE, "chaos")]

    return asyncio.run(record())


def build_digest(frames: Sequence[Frame]) -> bytes:
    """Return the GIF comment that identifies these frames by their SHA-256 hash."""
    return b"frames " + hashlib.sha256("".join(text for _, text in frames).encode()).hexdigest().encode()


def write_animation(path: Path, frames: Sequence[Frame]) -> None:
    """Render the frames in a terminal emulator and save them as a GIF.

    Requires the DejaVu Sans Mono font, unless CHAOS_FONT names another font.
    """
    import pyte
    from PIL import Image

    screen = pyte.Screen(*SIZE)
    stream, images = pyte.Stream(screen), []
    for _, text in frames:
        stream.feed(text)
        image = Image.new("RGB", (SIZE[0] * CELL_SIZE[0], SIZE[1] * CELL_SIZE[1]))
        for y in range(SIZE[1]):
            for x in range(SIZE[0]):
                image.paste(_draw_cell(screen.buffer[y][x]), (x * CELL_SIZE[0], y * CELL_SIZE[1]))
        images.append(image)
    # With a shared palette, each GIF frame only needs to store the pixels that changed.
    samples = images[:: max(1, len(images) // 12)]
    sheet = Image.new("RGB", (images[0].width, images[0].height * len(samples)))
    for number, sample in enumerate(samples):
        sheet.paste(sample, (0, number * sample.height))
    palette = sheet.quantize(255, Image.Quantize.MAXCOVERAGE)
    first, *rest = (image.quantize(palette=palette, dither=Image.Dither.NONE) for image in images)
    ends = [t for t, _ in frames[1:]] + [frames[-1][0] + LAST_FRAME_S * SPEED]
    durations = [round(1000 * (end - t) / SPEED) for (t, _), end in zip(frames, ends, strict=True)]
    first.save(path, save_all=True, append_images=rest, duration=durations, loop=0, comment=build_digest(frames))


@cache
def _draw_cell(cell: Any) -> Any:
    from PIL import Image, ImageDraw, ImageFont

    ink, paper = ("#" + c if c != "default" else plain for c, plain in ((cell.fg, "white"), (cell.bg, "black")))
    ink, paper = (paper, ink) if cell.reverse else (ink, paper)
    image = Image.new("RGB", CELL_SIZE, paper)
    name = os.environ.get(FONT_VARIABLE) or (FONT_NAME.replace(".", "-Bold.") if cell.bold else FONT_NAME)
    ImageDraw.Draw(image).text((0, 0), cell.data, ink, ImageFont.truetype(name, FONT_SIZE))
    return image
