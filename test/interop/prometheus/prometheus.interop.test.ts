/** Runs Prometheus, with the files in deploy/, against a `kelp up --tls` cluster. */
import { spawnSync } from "node:child_process";
import { copyFileSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Daemon, spawnKelp } from "../../harness/cluster/daemon.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { interopTool } from "../../harness/interop.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const PROMTOOL = { command: "promtool", debianPackage: "prometheus" };
const POLL = { timeout: 60_000, interval: 250 };

const read = (path: string): string => readFileSync(path, "utf8");
const findAll = (text: string, pattern: RegExp): string[] =>
  [...new Set([...text.matchAll(pattern)].map(([, match = ""]) => match))].sort();

function promtool(args: string[], input = ""): void {
  const { status, stdout, stderr } = spawnSync("promtool", args, { input, timeout: 60_000 });
  expect(status, `${stdout}${stderr}`).toBe(0);
}

type Labels = Readonly<Record<string, string>>;

interface Target {
  readonly labels: Labels;
  readonly scrapeUrl: string;
  readonly health: string;
}

interface Dashboard {
  readonly panels: readonly { readonly targets?: readonly { readonly expr: string }[] }[];
}

interopTool(PROMTOOL)("the alert rules", () => {
  const rules = read("deploy/prometheus/alerts.yml");

  test("pass their tests, in which every alert both fires and stays silent", () => {
    promtool(["test", "rules", "deploy/prometheus/alerts.test.yml"]);
    const cases = read("deploy/prometheus/alerts.test.yml");
    const alerts = findAll(rules, /- alert: (\w+)/g);
    expect(findAll(cases, /- alertname: (\w+)\n/g)).toEqual(alerts);
    expect(findAll(cases, /alertname: (\w+), eval_time: \w+, exp_alerts: \[\]/g)).toEqual(alerts);
  });

  test("link to existing runbook sections", () => {
    const sections = ["docs/how-to/troubleshooting.md", "docs/reference/health.md"].flatMap(
      (page) =>
        findAll(read(page), /^#+ (.+)$/gm).map(
          (heading) => `${page}#${heading.toLowerCase().replaceAll(" ", "-")}`,
        ),
    );
    const links = findAll(rules, /runbook: (.+)/g);
    // health.md is generated, with a section for every health code.
    expect(links.filter((link) => !sections.includes(link))).toEqual([
      "docs/reference/health.md#{{ $labels.code | toLower }}",
    ]);
    expect(rules.split("runbook: ")).toHaveLength(rules.split("- alert: ").length);
  });
});

interopTool(PROMTOOL)("Prometheus", () => {
  const kelp = useLocalCluster("--tls", "--osds", "3");
  const directory = useTemporaryDirectory(beforeAll);
  const daemons: Daemon[] = [];
  let address: string;

  async function api<T>(path: string): Promise<T> {
    const response = await fetch(`http://${address}/api/v1/${path}`);
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    return ((await response.json()) as { data: T }).data;
  }
  const query = async (expression: string) =>
    (await api<{ result: { metric: Labels }[] }>(`query?query=${encodeURIComponent(expression)}`))
      .result;
  const listTargets = async () => (await api<{ activeTargets: Target[] }>("targets")).activeTargets;
  /** Lists the daemons in a state. The random names of stateless daemons are shortened. */
  const daemonsThatAre = (health: string) => async () =>
    (await listTargets())
      .filter((target) => target.health === health)
      .map(({ labels: { daemon = "" } }) => daemon.replace(/^(gateway|nbd|nfs)\..+$/, "$1"))
      .sort();

  beforeAll(async () => {
    const { dir, zookeeper, dashboard } = kelp.info;
    const location = ["--coordinator", zookeeper, "--key-file", join(dir, "key")];
    const controller = ["controller", "--name", "a", "--http", "127.0.0.1:0", ...location];
    daemons.push(spawnKelp(controller, { env: { KELP_TLS: "always" } }));
    writeFileSync(join(directory, "kelp-token"), await kelp.kelp("auth", "prometheus-token"));
    writeFileSync(join(directory, "kelp-ca.pem"), await kelp.kelp("auth", "ca"));
    await kelp.kelp("fs", "create", "shared");
    copyFileSync("deploy/prometheus/alerts.yml", join(directory, "alerts.yml"));
    const config = read("deploy/prometheus/prometheus.yml")
      .replace("127.0.0.1:9080", new URL(dashboard).host)
      .replaceAll("15s", "2s");
    writeFileSync(join(directory, "prometheus.yml"), config);
    address = `127.0.0.1:${(await freePorts(1))[0]}`;
    const prometheus = new Daemon([
      "prometheus",
      `--config.file=${join(directory, "prometheus.yml")}`,
      `--storage.tsdb.path=${join(directory, "data")}`,
      `--web.listen-address=${address}`,
    ]);
    daemons.push(prometheus);
    await prometheus.until("it is ready", () => prometheus.stderr.includes("Server is ready"));
  });
  afterAll(() => Promise.all(daemons.map((daemon) => daemon.kill())));

  test("discovers and scrapes every daemon", async () => {
    const names = "controller.a gateway mon.1 mon.2 mon.3 nbd nfs osd.0 osd.1 osd.2".split(" ");
    await expect.poll(daemonsThatAre("up"), POLL).toEqual(names);
    const labels = { job: "kelp", daemon: "osd.1", daemon_kind: "osd", host: "h1" };
    expect(await listTargets()).toContainEqual(
      expect.objectContaining({ labels: { ...labels, instance: expect.any(String) } }),
    );
    await expect.poll(() => query("kelp_controller_active == 1"), POLL).toHaveLength(1);
  });

  test("the metrics pass promtool, match the reference and avoid the target labels", async () => {
    const urls = (await listTargets()).map(({ scrapeUrl }) => scrapeUrl);
    const pages = await Promise.all(urls.map(async (url) => (await fetch(url)).text()));
    for (const page of pages) promtool(["check", "metrics"], page);
    const served = findAll(pages.join(""), /^# TYPE (\w+)/gm);
    expect(served.filter((name) => !/^kelp_(?:process|nodejs)_/.test(name))).toEqual(
      findAll(read("docs/reference/metrics.md"), /^\| `(\w+)`/gm),
    );
    expect((await api<string[]>("labels")).filter((name) => /^exported_/.test(name))).toEqual([]);
  });

  test("the central configuration turns on the access log, which can be rotated", async () => {
    const path = join(kelp.info.dir, "log", "gateway.1.access.log");
    await kelp.kelp("bucket", "create", "s3://photos");
    expect(() => read(path)).toThrow("ENOENT");
    await kelp.kelp("config", "set", "gateway", "access-log", "on");
    await kelp.kelp("s3", "cp", "README.md", "s3://photos/a");
    await expect.poll(() => read(path), POLL).toMatch(/"PutObject".*"key":"a".*"tls":"TLSv1\.3"/);
    renameSync(path, `${path}.1`);
    await expect(kelp.kelp("s3", "ls", "s3://none")).rejects.toThrow();
    await expect.poll(() => read(path), POLL).toContain('"errorCode":"NoSuchBucket"');
  });

  test("replication to an HTTPS remote reports the copied bytes", async () => {
    const { endpoint, accessKey, secretKey } = assertDefined(kelp.info.s3, "the gateway");
    const keys = [`--access-key=${accessKey}`, `--secret-key=${secretKey}`];
    const ca = join(directory, "kelp-ca.pem");
    expect(new URL(endpoint).protocol).toBe("https:");
    await kelp.kelp("remote", "create", "self", endpoint, "--ca-file", ca, ...keys);
    await kelp.kelp("bucket", "replicate", "photos", "self/photos-copy");
    await expect
      .poll(() => query("kelp_s3_replication_bytes_total > 0"), POLL)
      .toMatchObject([{ metric: { remote: "self" } }]);
  });

  test("an added OSD appears, and a killed one stays as down and raises its alert", async () => {
    await kelp.kelp("disk", "add");
    await expect.poll(daemonsThatAre("up"), POLL).toContain("osd.3");
    await kelp.kelp("osd", "kill", "1");
    await expect
      .poll(() => query('ALERTS{alertname="KelpOsdDown"}'), POLL)
      .toMatchObject([{ metric: { osd: "osd.1", osd_host: "h1" } }]);
    // The controller's target disappears only after a refresh that follows the OSD's death.
    await assertDefined(daemons[0], "the controller").kill("SIGTERM");
    await waitFor(
      "the controller's target is gone",
      async () =>
        (await listTargets()).every(({ labels: { daemon } }) => daemon !== "controller.a"),
      { intervalMs: POLL.interval },
    );
    await expect.poll(daemonsThatAre("down"), POLL).toEqual(["osd.1"]);
  });

  test("every metric in a rule exists, and every dashboard query returns data", async () => {
    const { panels }: Dashboard = JSON.parse(read("deploy/grafana/kelp.json"));
    const expressions = [
      ...findAll(read("deploy/prometheus/alerts.yml"), /\b(kelp_\w+)/g),
      ...panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr)),
    ].map((text) => text.replaceAll("$job", "kelp").replaceAll("$__rate_interval", "5m"));
    const listEmpty = async () => {
      const results = await Promise.all(expressions.map(query));
      return expressions.filter((_, index) => results[index]?.length === 0);
    };
    await expect.poll(listEmpty, POLL).toEqual([]);
    const { groups } = await api<{ groups: { rules: { health: string }[] }[] }>("rules");
    const rules = groups.flatMap((group) => group.rules);
    expect(rules.filter(({ health }) => health !== "ok")).toEqual([]);
  });
});
