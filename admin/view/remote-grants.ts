/** The text form of a remote's grants, as in "ann=photos,group:lab=lab-*". */
import type { RemoteView } from "./remote-schemas.ts";

type Grants = RemoteView["grants"];

export function parseGrants(text: string, toError: (message: string) => Error = Error): Grants {
  return (text.trim() === "" ? [] : text.split(",").map((grant) => grant.trim())).map((grant) => {
    const at = grant.lastIndexOf("=");
    if (at <= 0) throw toError(`Expected USER=BUCKET or group:GROUP=BUCKET, not "${grant}".`);
    const name = grant.slice(0, at).replace(/^group:/, "");
    return { type: name.length < at ? "group" : "user", name, buckets: grant.slice(at + 1) };
  });
}

export function formatGrants(grants: Grants): string {
  return grants
    .map(({ type, name, buckets }) => `${type === "group" ? "group:" : ""}${name}=${buckets}`)
    .join(",");
}
