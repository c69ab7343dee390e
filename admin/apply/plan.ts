/** Compares a declaration with the cluster's state. This is pure: it only returns what to do. */
import { MAX_DESTINATIONS } from "../alerts/destination.ts";
import { type ChangeList, Subject } from "./change-list.ts";
import { NO_GATEWAY_POOLS, planBuckets } from "./plan-buckets.ts";
import { planAlert, planBackups, planRemote } from "./plan-protection.ts";
import { planFileSystem, planVolume } from "./plan-storage.ts";
import { planUsers } from "./plan-users.ts";
import type { Declaration } from "./schema.ts";
import type { ClusterState } from "./state.ts";

const NOUNS = {
  users: "user",
  buckets: "bucket",
  volumes: "volume",
  fileSystems: "file system",
  remotes: "remote",
  alerts: "alert",
} as const;
type Section = keyof typeof NOUNS;

export function planChanges(declaration: Declaration, state: ClusterState): ChangeList {
  const list: ChangeList = { changes: [], refusals: [], skipped: [], undeclared: [], markers: [] };
  const subjectOf = (section: Section, name: string) =>
    new Subject(list, `${NOUNS[section]} ${name}`, [section, name]);
  const namesOf = (section: Section) =>
    new Set([...state[section].keys(), ...Object.keys(declaration[section] ?? {})]);
  const { volumes = {}, fileSystems = {}, remotes = {}, backups, alerts = {} } = declaration;

  for (const section of Object.keys(NOUNS) as Section[])
    for (const name of state[section].keys())
      if (!Object.hasOwn(declaration[section] ?? {}, name))
        list.undeclared.push(`${NOUNS[section]} ${name}`);
  if (state.backups?.isEnabled && backups === undefined) list.undeclared.push("backups");

  const users = planUsers(list, declaration, state);
  planBuckets(list, declaration, state, users);
  for (const [name, declared] of Object.entries(volumes))
    planVolume(subjectOf("volumes", name), name, declared, state.volumes.get(name));
  for (const [name, declared] of Object.entries(fileSystems))
    planFileSystem(subjectOf("fileSystems", name), name, declared, state.fileSystems.get(name));

  // The rest contacts other servers, so it comes last: their outage does not delay the storage.
  for (const [name, declared] of Object.entries(remotes)) {
    if (!state.hasGatewayPools) subjectOf("remotes", name).refuse(NO_GATEWAY_POOLS);
    planRemote(subjectOf("remotes", name), name, declared, state.remotes.get(name));
  }
  if (backups !== undefined)
    planBackups(
      new Subject(list, "backups", ["backups"]),
      backups,
      state.backups,
      namesOf("remotes"),
    );
  if (namesOf("alerts").size > MAX_DESTINATIONS) {
    const message = `a cluster can have at most ${MAX_DESTINATIONS} destinations; see kelp alert ls`;
    list.refusals.push({ path: ["alerts"], message });
  }
  for (const [name, declared] of Object.entries(alerts))
    planAlert(subjectOf("alerts", name), name, declared, state.alerts.get(name));
  return list;
}
