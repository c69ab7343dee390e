/** Resolves a bucket's remote, and checks that its target bucket can take versions. */
import { readXml } from "../../client/s3/protocol/xml-reader.ts";
import { type S3Client, textOf } from "../../client/s3/s3-client.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { Remote } from "../remotes/remote.ts";
import type { RemoteStore } from "../remotes/remote-store.ts";
import { REPLICA_HEADER } from "../service/replica-protocol.ts";
import type { Replication } from "../store/bucket-replication.ts";

export async function findRemote(
  remotes: Pick<RemoteStore, "get">,
  { remote: { id, name } }: Replication,
): Promise<Remote> {
  const remote = await remotes.get(name);
  if (remote?.id === id) return remote;
  throw new OperationError(
    "FAILED",
    `remote ${name} has been removed; choose a target with kelp bucket replicate`,
  );
}

/** Throws unless the bucket exists and has versioning enabled. */
export async function inspectTarget(
  client: S3Client,
  bucket: string,
): Promise<{ isKelp: boolean }> {
  const { headers, body } = await client.send({ method: "GET", bucket, query: { versioning: "" } });
  if (textOf(readXml(body, "VersioningConfiguration"), "Status") === "Enabled")
    return { isKelp: headers[REPLICA_HEADER] !== undefined };
  throw new OperationError(
    "FAILED",
    `versioning is not enabled on the target bucket ${bucket}; enable it there`,
  );
}
