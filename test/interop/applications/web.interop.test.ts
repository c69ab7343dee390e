/** The S3 clients of web applications. */
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { condaToolPath, interopTool } from "../../harness/interop.ts";
import { ApplicationCluster, BUCKET } from "./application-cluster.ts";

const BUN = { command: condaToolPath("bun"), condaPackage: "bun" };
const DJANGO_STORAGES = {
  command: "/usr/lib/python3/dist-packages/storages/backends/s3boto3.py",
  debianPackage: "python3-django-storages-boto3",
};

interopTool(BUN)("Bun", () => {
  const site = ApplicationCluster.use();

  test("uploads in parts, reads ranges, presigns URLs, lists and deletes", async () => {
    const key = "a b+c/é(1)*!'.txt";
    const sample = randomBytes(12 * 2 ** 20);
    await writeFile(join(site.home, "sample"), sample);
    await site.run([BUN.command, join(import.meta.dirname, "bun-scenario.mjs"), BUCKET, key]);

    expect(await site.listKeys()).toEqual([key]);
    const { Body, ETag } = await site.s3.getObject({ Bucket: BUCKET, Key: key });
    expect(sample.equals(await assertDefined(Body, "the body").transformToByteArray())).toBe(true);
    expect(ETag, "the ETag of three parts").toMatch(/-3"$/);
  });
});

interopTool(DJANGO_STORAGES)("django-storages", () => {
  const site = ApplicationCluster.use();

  test("saves without overwriting, lists, deletes and signs a download", async () => {
    const key = "media/résumé (1)+~.txt";
    const script = join(import.meta.dirname, "django-scenario.py");
    const response = await fetch(await site.run(["/usr/bin/python3", script, BUCKET, key]));

    expect(await response.text()).toBe("first");
    expect(response.headers.get("content-disposition")).toBe('attachment; filename="a b.txt"');
    expect(await site.listKeys()).toEqual([key]);
  });
});
