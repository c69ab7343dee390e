/** Decides the changes of remotes, backups and alert destinations (invariant A23). */
import { unescape as decodeComponent } from "node:querystring";
import { DEFAULT_REGION } from "../../client/s3/protocol/signing.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import type { Secret } from "../../cluster/config/config-value.ts";
import { checkRemote, parseRemotePath, type Remote } from "../../gateway/remotes/remote.ts";
import { type Destination, describeTarget, parseDestination } from "../alerts/destination.ts";
import { createAlert } from "../alerts/operations.ts";
import { checkTarget, disableBackups, toScheduleView } from "../backup/access.ts";
import { checkRetention, DEFAULT_SCHEDULE, enableBackups, isWeaker } from "../backup/enable.ts";
import { parseSeriesName } from "../backup/subjects.ts";
import type { OperationContext } from "../core/context.ts";
import { runOperation } from "../core/operation.ts";
import { DEFAULT_VERIFY_MS, type Plan } from "../repository/plan.ts";
import { createRemote, updateRemote } from "../s3/remotes.ts";
import { formatPeriod } from "../view/history.ts";
import { call, describeField, describeSet, differs, type Subject } from "./change-list.ts";
import type { DeclaredAlert, DeclaredBackups, DeclaredRemote } from "./schema.ts";

export function planRemote(
  subject: Subject,
  name: string,
  declared: DeclaredRemote,
  current: Remote | undefined,
): void {
  const url = declared.url ?? current?.url;
  const accessKey = declared.accessKey?.reveal() ?? current?.accessKey;
  const secretKey = declared.secretKey ?? current?.secretKey;
  if (url === undefined || accessKey === undefined || secretKey === undefined) {
    subject.refuse("the remote does not exist; add its url, accessKey and secretKey");
    return;
  }
  const region = declared.region ?? current?.region ?? DEFAULT_REGION;
  const ca = declared.ca ?? current?.ca ?? "";
  const settings = { name, url, region, accessKey, secretKey, ca: ca || undefined, grants: [] };
  subject.check(() => checkRemote(settings));
  const input = { name, region, accessKey, secretKey: secretKey.reveal(), ca };
  if (current === undefined) {
    subject.change(`create for ${url}`, call(createRemote, { ...input, url }));
    return;
  }
  const isMoved = url !== current.url;
  if (isMoved && declared.secretKey === undefined)
    subject.at("url").refuse("to change the URL, also declare the secretKey");
  const hasNewCa = ca !== (current.ca ?? "");
  const hasNewKey = accessKey !== current.accessKey || !isSame(secretKey, current.secretKey);
  const differences = [
    ...describeField("url", url, current.url),
    ...describeField("region", region, current.region),
    ...(hasNewCa ? ["replace the CA"] : []),
    ...(hasNewKey ? ["replace the key"] : []),
  ];
  if (differences.length === 0) return;
  const run = call(updateRemote, { ...input, url: isMoved ? url : undefined });
  subject.change(differences.join(", "), run, { lowersProtection: isMoved || hasNewCa });
}

function isSame(left: Secret | undefined, right: Secret | undefined): boolean {
  return left?.reveal() === right?.reveal();
}

/** `remotes` has the names of those that exist or are declared. */
export function planBackups(
  subject: Subject,
  declared: DeclaredBackups,
  current: Plan | undefined,
  remotes: ReadonlySet<string>,
): void {
  if (declared.enabled === false) {
    const run = call(disableBackups, {});
    if (current?.isEnabled)
      subject.at("enabled").change("disable", run, { lowersProtection: true });
    return;
  }
  if (declared.enabled === undefined && current?.isEnabled === false) {
    subject.skip("stay disabled; declare enabled: true to enable them again");
    return;
  }
  const old = current
    ? toScheduleView(current)
    : { ...DEFAULT_SCHEDULE, verifyMs: DEFAULT_VERIFY_MS, isKeySaved: false };
  const toSeries = (field: "exclude" | "include") =>
    subject.at(field).check(() => declared[field]?.map((name) => parseSeriesName(name).series));
  const target = subject.at("target").check(() => checkTarget(declared.target ?? old.target));
  if (target === undefined) return;
  const next = {
    ...old,
    target,
    intervalMs: declared.every ?? old.intervalMs,
    keepMs: declared.keep ?? old.keepMs,
    verifyMs: declared.verifyEvery ?? old.verifyMs,
    isLocked: declared.lock ?? old.isLocked,
    excluded: toSeries("exclude") ?? old.excluded,
    included: toSeries("include") ?? old.included,
  };
  subject.check(() => checkRetention(next.intervalMs, next.keepMs));
  const differences = [
    ...(current?.isEnabled ? [] : ["enable"]),
    ...describeField("target", target, old.target),
    ...describeField("every", next.intervalMs, old.intervalMs, formatPeriod),
    ...describeField("keep", next.keepMs, old.keepMs, formatPeriod),
    ...describeField("verifyEvery", next.verifyMs, old.verifyMs, formatPeriod),
    ...describeField("lock", declared.lock, old.isLocked ?? false),
    ...describeSet("exclude", next.excluded, old.excluded),
    ...describeSet("include", next.included, old.included ?? []),
  ];
  if (differences.length === 0) return;
  const { remote } = parseRemotePath(target);
  if (!remotes.has(remote))
    subject.at("target").refuse(`remote ${remote} does not exist; declare it`);
  const { intervalMs, keepMs, excluded, included } = next;
  const input = { target, intervalMs, keepMs, excluded, included };
  const run = async (context: OperationContext) => {
    const settings = { ...input, verifyMs: declared.verifyEvery, isLocked: declared.lock };
    const { isLocked } = await runOperation(context, enableBackups, settings);
    if (!next.isLocked || isLocked) return;
    const problem = `backups are enabled, but ${target} does not enforce object lock`;
    throw errorWithHint("REJECTED", problem, "Use another bucket, or declare lock: false.");
  };
  const lowersProtection = current !== undefined && Boolean(isWeaker(next, old));
  subject.change(differences.join(", "), run, { lowersProtection });
}

export function planAlert(
  subject: Subject,
  name: string,
  declared: DeclaredAlert,
  current: Destination | undefined,
): void {
  if (declared.url === undefined) {
    const hasNewPassword = declared.password && !isSame(declared.password, current?.password);
    if (current === undefined) subject.refuse("the destination does not exist; add its url");
    else if (hasNewPassword || differs(declared.ca, current.ca ?? ""))
      subject.refuse("to change the destination, also declare its url");
    return;
  }
  const url = declared.url.reveal();
  const ca = (declared.ca ?? current?.ca) || undefined;
  const password = declared.password?.reveal() ?? findKeptPassword(url, current);
  const next = subject.check(() => parseDestination({ id: "", name, url, password, ca }));
  if (next === undefined) return;
  const run = call(createAlert, { name, url, password, ca, replace: current !== undefined });
  if (current === undefined) {
    subject.change(`create for ${describeTarget(next)}`, run);
    return;
  }
  const isRedirected = next.kind !== current.kind || !isSame(next.url, current.url);
  const lowersProtection = isRedirected || ca !== current.ca;
  if (lowersProtection || next.user !== current.user || !isSame(next.password, current.password)) {
    const action = isRedirected ? `redirect to ${describeTarget(next)}` : "replace the login or CA";
    subject.change(action, run, { lowersProtection });
  }
}

/** An omitted password is left alone, unless the URL has its own, or names another server or user. */
function findKeptPassword(url: string, current: Destination | undefined): string | undefined {
  const next = URL.parse(url.replace(/^[a-z]+\+/, ""));
  if (current === undefined || next === null || next.password !== "") return undefined;
  const old = new URL(current.url.reveal());
  const isSameServer = next.protocol === old.protocol && next.host === old.host;
  const isSameUser = decodeComponent(next.username) === (current.user ?? "");
  return isSameServer && isSameUser ? current.password?.reveal() : undefined;
}
