/** `kelp doctor`: checks the hosts, and writes a bug report archive. It works without a quorum. */
import type { Command } from "@commander-js/extra-typings";
import { attempt } from "../../../admin/cluster/probes.ts";
import { isExpected } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { fetchHostFiles, formatBundle } from "../../../admin/doctor/bundle.ts";
import { diagnose } from "../../../admin/doctor/diagnose.ts";
import { readBundleState, surveyCluster } from "../../../admin/doctor/operations.ts";
import { LOCAL_HOST, type Survey, surveyHosts } from "../../../admin/doctor/survey.ts";
import type { Diagnosis } from "../../../admin/view/diagnosis.ts";
import { readCredentials, readHostFiles } from "../../../agent/doctor/host-inspector.ts";
import { readPeerCache } from "../../../agent/doctor/peer-cache.ts";
import { addressOf } from "../../../agent/layout/daemons.ts";
import { findHostOwner, findLayout } from "../../../agent/layout/data-directory.ts";
import { openKeyringAt } from "../../../agent/layout/keyring.ts";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { formatBytes, formatQuantity, sanitize } from "../../../cluster/base/format.ts";
import { isOperationError, OperationError } from "../../../cluster/base/operation-error.ts";
import { asUser } from "../../../cluster/kv/path-owner.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { writeOutputFile } from "../../args/output-file.ts";
import { type FlagsOf, subcommand } from "../../args/subcommand.ts";
import { withContext } from "../../connect/controller.ts";
import { addQueryOptions, findLocalIncident, resolveCluster } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { type Paint, wrapHanging } from "../../output/text.ts";

const COLUMNS = 80;
const STYLES = { ok: "good", incomplete: "warning", problem: "bad" } as const;
const LABELS = { problem: "", unchecked: " not checked", note: " note" } as const;

type Flags = FlagsOf<typeof declareDoctor>;
type LocalHost = ReturnType<typeof findLocalHost>;

export function registerDoctor(program: Command): void {
  declareDoctor(program).action((flags) => run(flags, program.version()));
}

function declareDoctor(program: Command) {
  return addQueryOptions(
    subcommand(program, "doctor", "check the hosts, and say how to fix problems"),
  )
    .description(
      "Check clocks, ports between hosts, limits, sync latency, certificates, the endpoint and " +
        "backups. On a monitor's host, this works without a quorum. Exits with 1 if it finds a problem.",
    )
    .option("--bundle <file>", "also write a .tar.gz for a bug report, without secrets");
}

async function run(flags: Flags, version: string | undefined): Promise<void> {
  const checks = await checkAddress(flags);
  // The other checks would only report the consequences.
  if (checks.length > 0 && flags.bundle === undefined) {
    await print(flags, { checks }, (_, { paint }) => formatDiagnosis({ checks }, paint));
    throw new OperationError("FAILED", "found problems with: address");
  }
  const local = findLocalHost(flags);
  if (process.stderr.isTTY)
    process.stderr.write("Checking. Hosts that are down can delay this by 30 s.\n");
  const { survey, keyring, state } = await collect(flags, local);
  const own = survey.hosts.find(({ name }) => name === local?.name);
  if (local && own && !own.report)
    own.credentials = await readCredentials(local.directory, local.layout, keyring.revocations());
  const diagnosis = { checks: [...checks, ...diagnose(survey, Date.now()).checks] };
  await print(flags, diagnosis, (_, { paint }) => formatDiagnosis(diagnosis, paint));
  if (flags.bundle !== undefined) {
    const files = await fetchHostFiles(
      keyring,
      survey.hosts.filter((host) => host !== own),
    );
    if (local) {
      const read = () => readHostFiles(local.directory, local.layout);
      files.set(local.name, await asUser(findHostOwner(local.directory), read));
    }
    const archive = formatBundle({ doctor: { version, ...diagnosis }, survey, ...state }, files);
    await writeOutputFile(flags.bundle, [archive]);
    const count = [...files.values()].filter((each) => typeof each !== "string").length;
    const text = `Wrote ${flags.bundle} (${formatBytes(archive.byteLength)}) with the logs of ${count} of ${formatQuantity(files.size, "host")}. It names hosts, users, buckets and objects, so read it before you share it.`;
    process.stderr.write(`${wrapHanging(text, COLUMNS)}\n`);
  }
  const failed = diagnosis.checks.flatMap(({ name, status }) => (status === "problem" ? name : []));
  if (failed.length > 0)
    throw new OperationError("FAILED", `found problems with: ${failed.join(", ")}`);
}

async function checkAddress(flags: Flags): Promise<Diagnosis["checks"]> {
  const incident = await findLocalIncident(flags);
  if (incident === undefined) return [];
  const { headline, details, nextStep, command: fix } = incident;
  const text = [`${headline}.`, ...details, nextStep].join(" ");
  const finding = {
    code: "HOST_ADDRESS",
    level: "problem",
    subject: "cluster",
    text,
    fix,
  } as const;
  return [
    { name: "address", status: "problem", summary: "this host is offline", findings: [finding] },
  ];
}

/** Returns undefined unless the cluster was found through a directory on this machine. */
function findLocalHost(flags: Flags) {
  const found = resolveCluster(flags).remedy === undefined ? undefined : findLayout(flags.dir);
  return found && { ...found, name: found.layout.member?.name ?? LOCAL_HOST };
}

async function collect(flags: Flags, local: LocalHost) {
  try {
    return await withContext(flags, async (context) => {
      const [survey, state] = await Promise.all([
        runOperation(context, surveyCluster, {}),
        flags.bundle === undefined ? {} : runOperation(context, readBundleState, {}),
      ]);
      return { survey, state, keyring: context.session.keyring };
    });
  } catch (error) {
    const isRefused =
      isOperationError(error, "DENIED") ||
      isClusterError(error, "FORBIDDEN") ||
      isClusterError(error, "CONFIG_INVALID");
    if (isRefused || !isExpected(error)) throw error;
    const keyring = await openKeyringAt(resolveCluster(flags));
    const survey: Survey = {
      ...(await surveyOffline(keyring, local)),
      cluster: { error: error.message },
    };
    return { survey, state: {}, keyring };
  }
}

/** The agents authorize each request themselves, so this gives a lesser role no access. */
async function surveyOffline(keyring: Keyring, local: LocalHost): Promise<Omit<Survey, "cluster">> {
  if (!local) return { hosts: [], hostListError: "this machine has no host list" };
  const { name, directory, layout } = local;
  const own = {
    name,
    uuid: layout.member?.name ?? layout.cluster,
    address: addressOf(layout, "agent"),
  };
  const access = { keyring, machine: REAL_MACHINE };
  if (layout.member === undefined) return { hosts: await surveyHosts(access, [own]) };
  const { value, error } = await attempt(realClock, readPeerCache(directory));
  keyring.revocations = () => value?.revocations;
  const hostListError = error && `cannot read the saved host list: ${error}`;
  return { hosts: await surveyHosts(access, value?.agents ?? [own]), hostListError };
}

function* formatDiagnosis({ checks }: Diagnosis, paint: Paint): Generator<string> {
  const wrap = (line: string) => `${wrapHanging(sanitize(line), COLUMNS)}\n`;
  for (const { name, status, summary, findings } of checks) {
    yield `${name.padEnd(14)}${paint(STYLES[status], status.padEnd(12))}${sanitize(summary)}\n`;
    for (const [index, { level, subject, text, fix }] of findings.entries()) {
      const label = `${subject === "cluster" ? "" : subject}${LABELS[level]}`.trim();
      yield wrap(`  - ${label && `${label}: `}${text}`);
      if (fix !== findings[index + 1]?.fix) yield wrap(`    > ${fix}`);
    }
  }
}
