/** Generates about 100 MB of objects in the browser, and uploads them to a bucket. */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { formatCount } from "../../../cluster/base/format.ts";
import { describeError, session } from "../../client/api.ts";
import { refreshListings } from "../../client/use-listing.ts";
import { type Bucket, changeBucket, hasCode } from "./s3.ts";
import type { UploadSource } from "./upload-file.ts";
import { whenSettled } from "./upload-queue.ts";
import { startUploads } from "./upload-tray.tsx";

const BUCKET = "sample-data";
/** Each block is one stripe, so a pool with the default of 32 PGs gets about ten per PG. */
const BLOCK_COUNT = 320;
/** Objects of up to 16 KiB would be stored in the index instead of the data pool. */
const BLOCK_BYTES = 256 << 10;
const ARCHIVE_BYTES = 20 << 20;
/** The limit of crypto.getRandomValues. */
const RANDOM_CHUNK_BYTES = 64 << 10;
const HUES = { lagoon: 172, "open-water": 205, twilight: 255, shallows: 140 };

const README = `Sample data

The Kelp dashboard generated these objects in your browser.

  images/     pictures to preview and share
  logs/       text files
  readings/   JSON documents
  archives/   an object of several stripes; open it to see its PGs and OSDs
  blocks/     random data that spreads over the placement groups

Kill an OSD on the Cluster page, and these objects stay readable while the cluster recovers.
`;

let loading: Promise<void> | undefined;

/** Resolves when every object is stored. Concurrent calls share one upload. */
export function loadSampleData(): Promise<void> {
  loading ??= uploadSamples().finally(() => {
    loading = undefined;
  });
  return loading;
}

async function createBucket(): Promise<Bucket> {
  const owner = assertDefined(session.value?.user, "the user");
  const create = async (name: string): Promise<Bucket> => {
    // Creating a bucket that the user already owns succeeds.
    await changeBucket({ owner, name }, { method: "PUT" });
    return { owner, name };
  };
  return await create(BUCKET).catch((error: unknown) => {
    if (!hasCode(error, "BucketAlreadyExists")) throw error;
    return create(`${BUCKET}-${Date.now().toString(36)}`);
  });
}

async function uploadSamples(): Promise<void> {
  const bucket = await createBucket();
  refreshListings();
  const uploads = startUploads(bucket, await generateSamples());
  await whenSettled(uploads);
  const missing = uploads.filter(({ state }) => state !== "done");
  if (missing.length === 0) return;
  const failed = missing.find(({ state }) => state === "failed");
  const reason = failed === undefined ? "The upload was cancelled." : describeError(failed.error);
  throw new Error(
    `${formatCount(missing.length)} of the sample objects were not stored. ${reason}`,
  );
}

async function generateSamples(): Promise<UploadSource[]> {
  const text = (key: string, type: string, content: string) => ({
    key,
    file: new Blob([content], { type }),
  });
  const images = Object.entries(HUES).map(async ([name, hue]) => ({
    key: `images/${name}.jpg`,
    file: await paintKelpForest(hue),
  }));
  const documents = ["north", "south", "reef"].flatMap((buoy) => {
    const readings = Array.from({ length: 24 }, (_, hour) => ({
      time: `${`${hour}`.padStart(2, "0")}:00`,
      celsius: Number((13 - 2 * Math.cos((hour / 12) * Math.PI) + Math.random()).toFixed(1)),
    }));
    const lines = readings.map(({ time, celsius }) => `${time} buoy=${buoy} water=${celsius}C\n`);
    return [
      text(
        `readings/${buoy}.json`,
        "application/json",
        JSON.stringify({ buoy, readings }, undefined, 2),
      ),
      text(`logs/${buoy}.log`, "text/plain", lines.join("")),
    ];
  });
  const blocks = Array.from({ length: BLOCK_COUNT }, (_, index) => ({
    key: `blocks/block-${`${index}`.padStart(3, "0")}.bin`,
    file: randomBlob(BLOCK_BYTES),
  }));
  return [
    text("README.txt", "text/plain", README),
    ...(await Promise.all(images)),
    ...documents,
    { key: "archives/survey.bin", file: randomBlob(ARCHIVE_BYTES) },
    ...blocks,
  ];
}

function randomBlob(size: number): Blob {
  const bytes = new Uint8Array(size);
  for (let offset = 0; offset < size; offset += RANDOM_CHUNK_BYTES) {
    crypto.getRandomValues(bytes.subarray(offset, offset + RANDOM_CHUNK_BYTES));
  }
  return new Blob([bytes]);
}

const WIDTH = 1_440;
const HEIGHT = 900;
const LAYER_COUNT = 4;

type Context = OffscreenCanvasRenderingContext2D;

const between = (low: number, high: number) => low + Math.random() * (high - low);

/** Returns a JPEG image. `hue` is the color of the water, in degrees. */
function paintKelpForest(hue: number): Promise<Blob> {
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
