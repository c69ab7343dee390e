/**
 * Downloads an object unless it is cached, and retries after an error.
 *
 * The bug: the download goes straight to the cached file, so the retry accepts a partial one.
 */
import { createWriteStream, existsSync } from "node:fs";
import { rename } from "node:fs/promises";
import { pipeline } from "node:stream/promises";
import { GetObjectCommand, S3Client } from "@aws-sdk/client-s3";

const CACHED = "cache/model";
const ATTEMPTS = 3;
const IS_CORRECTED = process.argv.includes("--corrected");

const s3 = new S3Client();

async function download() {
  const path = IS_CORRECTED ? `${CACHED}.partial` : CACHED;
  const { Body } = await s3.send(new GetObjectCommand({ Bucket: "data", Key: "model" }));
  await pipeline(Body, createWriteStream(path));
  if (IS_CORRECTED) await rename(path, CACHED);
}

for (let attempt = 1; !existsSync(CACHED); attempt++) {
  try {
    await download();
  } catch (error) {
    if (attempt === ATTEMPTS) throw error;
  }
}
