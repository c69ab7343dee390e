import { S3 } from "@aws-sdk/client-s3";
import { expect, test } from "vitest";
import { openBucketBackups } from "../../../../admin/backup/buckets/provider.ts";
import type {
  BackupRestoreInput,
  BackupSubject,
  OpenTree,
} from "../../../../admin/backup/subjects/provider.ts";
import { Repository } from "../../../../admin/repository/repository.ts";
import { Series } from "../../../../admin/repository/series.ts";
import { BackupWriter } from "../../../../admin/repository/writer.ts";
import { withContext } from "../../../../cli/connect/controller.ts";
import { OperationError } from "../../../../cluster/base/operation-error.ts";
import { useLocalCluster } from "../../../harness/cluster/local-cluster.ts";
import { MemoryStore } from "../memory-store.ts";
import { REAL_IO } from "../real-io.ts";

const cluster = useLocalCluster("--single", "--no-nbd", "--no-nfs");
const [Bucket, Key] = ["photos", "pets/cat"];

test("a restore creates a missing bucket, but a rebuild fills no namesake", async () => {
  const { endpoint, accessKey: accessKeyId, secretKey: secretAccessKey } = cluster.info.s3;
  const credentials = { accessKeyId, secretAccessKey };
  const s3 = new S3({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
  const read = (Bucket: string) =>
    s3.getObject({ Bucket, Key }).then(
      ({ Body }) => Body?.transformToString(),
      ({ name }) => name,
    );
  const remove = () => s3.deleteObject({ Bucket, Key }).then(() => s3.deleteBucket({ Bucket }));
  await s3.createBucket({ Bucket });
  await s3.putObject({ Bucket, Key, Body: "meow", ServerSideEncryption: "AES256" });
  const series = Series.named(
    new Repository(new MemoryStore(), new Uint8Array(32), REAL_IO),
    Bucket,
  );
  await withContext({ dir: cluster.directory }, async (context) => {
    const provider = await openBucketBackups(context);
    const subject: BackupSubject = (await provider.listSubjects()[Symbol.asyncIterator]().next())
      .value;
    const retention = { intervalMs: 1, keepMs: 1 };
    const writer = new BackupWriter(series, {
      id: 1,
      base: undefined,
      retention,
      checkLock: async () => {},
    });
    await subject.hold?.();
    const manifest = await subject.withSource(1, (source) =>
      writer.writeTree(Object.assign(source as OpenTree, { name: Bucket }), {
        isOver: () => false,
      }),
    );
    await subject.release();
    const defaults = { name: Bucket, path: "", atMs: 0, deletesNewer: false, isDryRun: false };
    const restore = (input: Partial<BackupRestoreInput>) =>
      provider.restore(series, manifest, { ...defaults, ...input }).then(
        ({ restored }) => restored,
        (error) => error.code ?? error,
      );
    const rebuild = { mapUserId: String };

    await s3.putBucketAcl({ Bucket, ACL: "public-read" });
    await s3.deleteObject({ Bucket, Key });
    const confirm = (...warnings: string[]) => {
      if (warnings.length > 0) throw new OperationError("UNCONFIRMED", warnings.join());
    };
    for (const input of [{ confirm }, { confirm, rebuild }])
      expect([await restore(input), await read(Bucket)]).toEqual(["UNCONFIRMED", "NoSuchKey"]);

    await remove();
    expect(await restore({ isDryRun: true })).toBe(1);
    expect(await restore({ path: "typo/" })).toBe("NOT_FOUND");
    expect(await restore({ rebuild: { mapUserId: () => undefined } })).toBe("NOT_FOUND");
    expect(await restore({ to: { name: "copy", path: "" } })).toBe(1);
    expect([await read(Bucket), await read("copy")]).toEqual(["NoSuchBucket", "meow"]);
    for (const input of [{ path: "pets/" }, { rebuild }]) {
      expect([await restore(input), await restore(input), await read(Bucket)]).toEqual([
        1,
        0,
        "meow",
      ]);
      await remove();
    }
    await s3.createBucket({ Bucket });
    expect([await restore({ rebuild }), await read(Bucket)]).toEqual(["EXISTS", "NoSuchKey"]);
    await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: "Enabled" } });
    expect([await restore({}), await read(Bucket)]).toEqual([1, "meow"]);
  });
});
