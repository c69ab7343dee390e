/** Paints the pictures of the sample data. */
import { assertDefined } from "../../../cluster/base/assert.ts";

const WIDTH = 1_440;
const HEIGHT = 900;
const LAYER_COUNT = 4;

type Context = OffscreenCanvasRenderingContext2D;

const between = (low: number, high: number) => low + Math.random() * (high - low);

/** Returns a JPEG image. `hue` is the color of the water, in degrees. */
export function paintKelpForest(hue: number): Promise<Blob> {
  const canvas = new OffscreenCanvas(WIDTH, HEIGHT);
  const context = assertDefined(canvas.getContext("2d") ?? undefined, "the canvas context");
  const water = context.createRadialGradient(
    WIDTH * 0.6,
    -100,
    50,
    WIDTH * 0.6,
    -100,
    WIDTH * 0.85,
  );
  water.addColorStop(0, `hsl(${hue - 25} 90% 88%)`);
  water.addColorStop(0.35, `hsl(${hue} 65% 48%)`);
  water.addColorStop(1, `hsl(${hue + 25} 75% 12%)`);
  context.fillStyle = water;
  context.fillRect(0, 0, WIDTH, HEIGHT);
  for (let layer = 1; layer <= LAYER_COUNT; layer++) {
    // Distant layers are smaller and fade into the water.
    context.fillStyle = `hsl(${hue + 5} 60% ${42 - 9 * layer}%)`;
    context.strokeStyle = context.fillStyle;
    for (let count = 0; count < 16 - 3 * layer; count++) paintStalk(context, 0.3 + 0.25 * layer);
  }
  context.fillStyle = "#ffffff38";
  for (let count = 0; count < 70; count++) {
    context.beginPath();
    context.arc(between(0, WIDTH), between(0, HEIGHT), between(1, 6), 0, 2 * Math.PI);
    context.fill();
  }
  return canvas.convertToBlob({ type: "image/jpeg", quality: 0.92 });
}

function paintStalk(context: Context, scale: number): void {
  const [root, top, phase] = [between(0, WIDTH), between(80, HEIGHT * 0.55), between(0, 6)];
  const stalk = new Path2D();
  for (let y = HEIGHT + 20, side = 1; y > top; y -= 26 * scale, side = -side) {
    const x = root + 30 * scale * Math.sin(phase + y / 110) + (HEIGHT - y) * 0.08;
    stalk.lineTo(x, y);
    const [dx, dy] = [side * between(40, 75) * scale, -between(55, 95) * scale];
    context.beginPath();
    context.moveTo(x, y);
    context.quadraticCurveTo(x + dx, y + dy * 0.2, x + dx, y + dy);
    context.quadraticCurveTo(x + dx * 0.35, y + dy * 0.6, x, y);
    context.fill();
  }
  context.lineWidth = 5 * scale;
  context.stroke(stalk);
}
