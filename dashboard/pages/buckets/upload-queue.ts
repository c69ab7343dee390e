/** The uploads of this tab. They belong to no page, so they continue while the user navigates. */
import { formatCount } from "../../../cluster/base/format.ts";
import { Store } from "../../client/store.ts";
import { refreshListings } from "../../client/use-listing.ts";
import type { Bucket } from "./s3.ts";
import { MAX_CONCURRENT_PUTS, type UploadSource, uploadFile } from "./upload-file.ts";

export const MAX_UPLOADS = 50_000;
const PUBLISH_INTERVAL_MS = 200;
const REFRESH_INTERVAL_MS = 2_000;

export interface Upload {
  readonly id: number;
  readonly bucket: Bucket;
  readonly key: string;
  readonly size: number;
  /** Released once the file is uploaded. */
  file: Blob | undefined;
  state: "queued" | "active" | "done" | "failed" | "cancelled";
  sentBytes: number;
  startedMs: number;
  error?: unknown;
}

/** The elements are updated in place, and the list is republished a few times per second. */
export const uploads = new Store<readonly Upload[]>([]);
const queued = new Set<Upload>();
const active = new Map<Upload, AbortController>();
let lastId = 0;

const publish = () => uploads.set([...uploads.value]);
const publishSoon = throttle(publish, PUBLISH_INTERVAL_MS);
const refreshSoon = throttle(refreshListings, REFRESH_INTERVAL_MS);

function throttle(action: () => void, delayMs: number): () => void {
  let isScheduled = false;
  return () => {
    if (isScheduled) return;
    isScheduled = true;
    setTimeout(() => {
      isScheduled = false;
      action();
    }, delayMs);
  };
}

export function isUploading(): boolean {
  return queued.size + active.size > 0;
}

export function isPending({ state }: Upload): boolean {
  return state === "queued" || state === "active";
}

export function tooManyFiles(): Error {
  const limit = formatCount(MAX_UPLOADS);
  return new Error(`At most ${limit} files can wait to be uploaded. For more, use kelp s3 cp -r.`);
}

export function enqueue(bucket: Bucket, sources: readonly UploadSource[]): readonly Upload[] {
  const kept = uploads.value.filter(({ state }) => isUploading() || state === "failed");
  if (kept.length + sources.length > MAX_UPLOADS) throw tooManyFiles();
  const initial = { bucket, state: "queued", sentBytes: 0, startedMs: 0 } as const;
  const added = sources.map(({ key, file }) => ({
    id: ++lastId,
    key,
    file,
    size: file.size,
    ...initial,
  }));
  uploads.set([...kept, ...added]);
  retry(added);
  return added;
}

export function retry(selected: readonly Upload[]): void {
  for (const upload of selected) {
    upload.state = "queued";
    queued.add(upload);
  }
  startQueued();
  publish();
}

export function cancel(selected: readonly Upload[]): void {
  for (const upload of selected) {
    if (queued.delete(upload)) upload.state = "cancelled";
    active.get(upload)?.abort();
  }
  publish();
}

function startQueued(): void {
  for (const upload of queued) {
    if (active.size === MAX_CONCURRENT_PUTS) break;
    queued.delete(upload);
    if (upload.file !== undefined) void run(upload, upload.file);
  }
  if (isUploading()) addEventListener("beforeunload", confirmUnload);
  else removeEventListener("beforeunload", confirmUnload);
}

function confirmUnload(event: Event): void {
  event.preventDefault();
}

async function run(upload: Upload, file: Blob): Promise<void> {
  const controller = new AbortController();
  const { signal } = controller;
  active.set(upload, controller);
  upload.state = "active";
  upload.sentBytes = 0;
  upload.startedMs = performance.now();
  const onSent = (byteCount: number): void => {
    upload.sentBytes += byteCount;
    publishSoon();
  };
  try {
    await uploadFile({ bucket: upload.bucket, key: upload.key, file, signal, onSent });
    upload.state = "done";
    upload.file = undefined;
  } catch (error) {
    upload.state = signal.aborted ? "cancelled" : "failed";
    upload.error = error;
  }
  active.delete(upload);
  startQueued();
  publishSoon();
  if (isUploading()) refreshSoon();
  else refreshListings();
}

/** Resolves when none of the uploads is queued or active. */
export function whenSettled(selected: readonly Upload[]): Promise<void> {
  return new Promise((resolve) => {
    const unsubscribe = uploads.subscribe(() => {
      if (selected.some(isPending)) return;
      unsubscribe();
      resolve();
    });
  });
}
