/**
 * Previews an object without running it. Images, including SVG, load only through <img>, where
 * scripts are disabled. Everything else that is not audio or video, including HTML, is plain text.
 */
import { EyeOff } from "lucide";
import { useState } from "preact/hooks";
import { formatBytes } from "../../../cluster/base/format.ts";
import { useQuery } from "../../client/use-query.ts";
import { printable } from "../../ui/key-name.tsx";
import { Empty, Loaded } from "../../ui/layout.tsx";
import { type ObjectHead, readRequest } from "./objects.ts";
import { type Bucket, CUSTOMER_KEY_MESSAGE, presign, send } from "./s3.ts";

const MAX_TEXT_BYTES = 64 << 10;
const MAX_IMAGE_BYTES = 32 << 20;

const TYPES_BY_EXTENSION = new Map([
  ...["avif", "gif", "jpeg", "png", "webp"].map((name) => [name, `image/${name}`] as const),
  ...["flac", "ogg", "wav"].map((name) => [name, `audio/${name}`] as const),
  ...["mp4", "webm"].map((name) => [name, `video/${name}`] as const),
  ...Object.entries({ jpg: "image/jpeg", svg: "image/svg+xml", mp3: "audio/mpeg" }),
]);

interface Media {
  readonly kind: "image" | "audio" | "video";
  readonly type: string;
}

/** Falls back to the key's extension, because many clients store no content type. */
export function mediaOf(key: string, storedType = ""): Media | undefined {
  const extension = key.slice(key.lastIndexOf(".") + 1).toLowerCase();
  const isGeneric = storedType === "" || storedType.endsWith("/octet-stream");
  const type = isGeneric ? (TYPES_BY_EXTENSION.get(extension) ?? "") : storedType;
  const kind = (["image", "audio", "video"] as const).find((each) => type.startsWith(`${each}/`));
  return kind && { kind, type };
}

interface PreviewProps {
  readonly bucket: Bucket;
  readonly object: ObjectHead;
}

export function Preview(props: PreviewProps) {
  const { key, type, size, encryption } = props.object;
  const media = mediaOf(key, type);
  if (encryption.mode === "SSE-C") return <NoPreview reason={CUSTOMER_KEY_MESSAGE} />;
  if (size === 0) return <NoPreview reason="This object is empty." />;
  if (media?.kind === "image" && size > MAX_IMAGE_BYTES) {
    return <NoPreview reason={`This image is larger than ${formatBytes(MAX_IMAGE_BYTES)}.`} />;
  }
  return media === undefined ? (
    <TextPreview {...props} />
  ) : (
    <MediaPreview {...props} media={media} />
  );
}

function NoPreview({ reason }: { reason: string }) {
  return <Empty icon={EyeOff} title="No preview" description={reason} />;
}

function MediaPreview({ bucket, object, media }: PreviewProps & { media: Media }) {
  const [hasFailed, setFailed] = useState(false);
  const target = readRequest(object, { "content-type": media.type });
  const url = useQuery("url", () => presign(bucket, target));
  if (hasFailed)
    return <NoPreview reason={`The browser could not load this ${media.kind} file.`} />;
  const [name, onError] = [printable(object.key), () => setFailed(true)];
  const Player = media.kind === "audio" ? "audio" : "video";
  return (
    <Loaded query={url}>
      {(src) => (
        <div class="buckets-media">
          {media.kind === "image" ? (
            <img src={src} alt={name} onError={onError} />
          ) : (
            <Player src={src} aria-label={name} controls preload="metadata" onError={onError} />
          )}
        </div>
      )}
    </Loaded>
  );
}

function TextPreview({ bucket, object }: PreviewProps) {
  // The browser cannot decompress part of an object.
  const overrides = { "content-encoding": "identity" };
  const headers = { range: `bytes=0-${MAX_TEXT_BYTES - 1}` };
  const response = useQuery("text", () =>
    send(bucket, { ...readRequest(object, overrides), headers }),
  );
  return (
    <Loaded query={response}>
      {({ responseText: text }) =>
        text.includes("\0") || text.includes("\ufffd\ufffd") ? (
          <NoPreview reason="This object holds binary data. Download it to open it." />
        ) : (
          <>
            {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to scroll it. */}
            <pre class="buckets-text" tabIndex={0}>
              {text}
            </pre>
            {object.size > MAX_TEXT_BYTES && (
              <small>Only the first {formatBytes(MAX_TEXT_BYTES)} are shown.</small>
            )}
          </>
        )
      }
    </Loaded>
  );
}
