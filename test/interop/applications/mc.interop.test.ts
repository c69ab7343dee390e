import { expect, test } from "vitest";
import { condaToolPath, interopTool } from "../../harness/interop.ts";
import { ApplicationCluster, BUCKET, POLL } from "./application-cluster.ts";

const MC = condaToolPath("mc");

/** Each script has a bucket, whose alias path is $B and whose URL is $URL. */
const SCRIPTS = {
  probes: `
    mc ready k; mc ready --cluster-read k; mc ping --count 1 k | grep status=ok
    for name in live ready; do curl -f $AWS_ENDPOINT_URL/minio/health/$name; done`,
  mirror: `
    mkdir in; head -c 20M /dev/urandom > in/big; echo one > 'in/a b+c'
    mc mirror --preserve in $B/d; mc mirror --preserve $B/d out; diff -r in out
    mc mirror --json --preserve in $B/d > again; test -z "$(grep 'source\\|error' again)"
    mc cp --checksum CRC64NVME in/big $B/a; mc cp $B/a $B/b; mc mv $B/b $B/c
    mc cat $B/c | cmp - in/big
    mc stat $B; mc du $B | grep '4 objects'; mc tree $B; mc rb --force $B`,
  find: `
    mc cp --attr colour=grün --tags 'a=b c' file $B/match; mc cp file $B/other
    mc tag set $B/other a=d
    test "$(mc find $B --tags 'a=b c')" = $B/match
    test "$(mc find $B --metadata colour=grün)" = $B/match
    mc find $B --versions --tags a=d | grep other`,
  versions: `
    mc version enable $B; echo first | mc pipe $B/key
    mc rm $B/key; mc undo $B/key
    sleep 1; then=$(date -u +%FT%TZ); sleep 1; mc cp file $B/key
    mc cat --rewind $then $B/key | grep first; mc rb --force $B`,
  sharing: `
    share() { mc share "$@" | sed -n 's/<FILE>/file/; s/^Share: //p'; }
    eval "$(share upload $B/d/key) -f"; curl -f "$(share download $B/d/key)" | cmp - file
    mc anonymous set public $B; mc anonymous get $B | grep public; mc anonymous set none $B
    curl $URL/d/key | grep AccessDenied
    mc anonymous set upload $B/in; mc anonymous set download $B/d; curl -f $URL/d/key`,
  lifecycle: `
    mc ilm rule add --expire-days 30 $B
    mc ilm rule add --noncurrent-expire-days 7 --expire-delete-marker $B
    mc ilm rule add --prefix tmp/ --tags a=b --size-gt 1MiB --expire-days 1 $B
    mc ilm rule export $B | mc ilm rule import $B; mc ilm rule ls $B | grep tmp/`,
  locks: `
    mc mb --with-lock $B-on; mc retention set --default governance 1d $B-on; mc cp file $B-on/
    mc legalhold set $B-on/file; mc retention set governance 2d $B-on/file
    mc retention info $B-on/file | grep GOVERNANCE; mc legalhold info $B-on/file | grep ON`,
  minio: `
    for key in health/live admin/v3/info; do mc cp file $B/$key; mc cat $B/$key | cmp - file; done
    mc ready k`,
};

interopTool({ command: MC, condaPackage: "minio-client" })("mc", () => {
  const site = ApplicationCluster.use();
  const withAlias = (...command: string[]) => {
    const { endpoint, accessKey, secretKey } = site.access;
    return [
      "env",
      `MC_HOST_k=${endpoint.replace("//", `//${accessKey}:${secretKey}@`)}`,
      ...command,
    ];
  };

  test.each(Object.entries(SCRIPTS))("runs the script %s", async (bucket, script) => {
    const setup = `mc() { "${MC}" "$@"; }; echo data > file; mc mb $B; mc mb --ignore-existing $B`;
    const env = { B: `k/${bucket}`, URL: `${site.access.endpoint}/${bucket}` };
    await site.run(withAlias("bash", "-euxo", "pipefail", "-c", setup + script), env);
  });

  test.each([
    ["admin info k", "kelp status"],
    ["admin user add k web web-secret", "Use kelp user."],
    ["admin policy attach k readwrite --user web", "kelp bucket grant"],
    ["admin accesskey create k", "kelp user key"],
    [`quota set k/${BUCKET} --size 1GiB`, "kelp bucket set --quota"],
    [`watch k/${BUCKET}`, "kelp bucket notify"],
    [`mirror --watch k/${BUCKET} watched`, "kelp bucket notify"],
    [`ls --zip k/${BUCKET}/a.zip/`, "kelp s3 cp"],
  ])("mc %s names %s", async (line, equivalent) => {
    // Some of these commands retry until they are killed.
    const mc = site.spawn(withAlias(MC, ...line.split(" ")));
    await expect
      .poll(() => mc.stdout + mc.stderr, { timeout: POLL.timeoutMs })
      .toContain(equivalent);
  });
});
