/**
 * Reference model of one bucket: who may do what, and which versions must exist.
 *
 * It covers only the ACLs, policies and lifecycle rules that access-requests.ts generates, and
 * shares no code with the gateway.
 */
export const ANONYMOUS = "";
export const USERS = ["alice", "bob", "carol"];
/** Length of a lifecycle day in simulated time. */
export const DAY_MS = 500;

export type Action =
  "read" | "put" | "delete" | "deleteVersion" | "setAcl" | "setTag" | "configure";

export interface Statement {
  readonly effect: "Allow" | "Deny";
  readonly user: string;
  readonly action: Action;
}

export type Rule =
  | { readonly type: "current"; readonly days: number; readonly needsTag: boolean }
  | { readonly type: "noncurrent"; readonly days: number; readonly retained: number }
  | { readonly type: "marker" };

export interface Settings {
  /** Users with WRITE in the bucket's ACL. */
  readonly writers: readonly string[];
  readonly policy: readonly Statement[];
  readonly rules: readonly Rule[];
}

export type Mutation =
  | {
      readonly action: "put";
      readonly body: string;
      readonly isPublic: boolean;
      readonly isTagged: boolean;
    }
  | { readonly action: "delete" }
  | { readonly action: "deleteVersion"; readonly id: string }
  | { readonly action: "setAcl"; readonly id: string; readonly isPublic: boolean }
  | { readonly action: "setTag"; readonly id: string; readonly isTagged: boolean }
  | { readonly action: "configure"; readonly settings: Partial<Settings> };

export interface Version {
  readonly id: string;
  readonly owner: string;
  /** Undefined for a delete marker. */
  readonly body: string | undefined;
  /** Lower bound on the time of the write, in true simulated time. */
  readonly writtenAtMs: number;
  isPublic: boolean;
  isTagged: boolean;
}

export interface Commit {
  readonly user: string;
  readonly key: string;
  /** The key's version IDs after the commit, newest first. Supplies the ID of a new version. */
  readonly ids: readonly string[];
  /** When the gateway began the operation, in true simulated time. The commit was sent later. */
  readonly startedAtMs: number;
}

export interface BucketSpec {
  readonly name: string;
  readonly owner: string;
  readonly isVersioned: boolean;
  readonly quotaBytes?: number;
}

export class BucketModel {
  readonly spec: BucketSpec;
  readonly #reportViolation: (reason: string) => void;
  readonly #versions = new Map<string, readonly Version[]>();
  #settings: Settings = { writers: [], policy: [], rules: [] };
  /** Old settings stay in effect for writes until their replacement is acknowledged. */
  readonly #replacedSettings: { readonly settings: Settings; readonly replacedBy: Mutation }[] = [];

  constructor(spec: BucketSpec, reportViolation: (reason: string) => void) {
    this.spec = spec;
    this.#reportViolation = (reason) => reportViolation(`bucket ${spec.name}: ${reason}`);
  }

  /** Newest first. */
  versionsOf(key: string): readonly Version[] {
    return this.#versions.get(key) ?? [];
  }

  mayRead(user: string, version: Version): boolean {
    return this.#allows(this.#settings, user, "read", version);
  }

  acknowledge(mutation: Mutation): void {
    this.#replacedSettings.splice(
      0,
      this.#replacedSettings.findIndex(({ replacedBy }) => replacedBy === mutation) + 1,
    );
  }

  /** Applies a client's mutation at the moment the cluster commits it. */
  apply(mutation: Mutation, commit: Commit): void {
    const { user, key } = commit;
    const target = this.versionsOf(key).find(({ id }) => "id" in mutation && id === mutation.id);
    const candidates =
      mutation.action === "configure" ? [this.#settings] : this.#settingsInEffect();
    if (!candidates.some((settings) => this.#permits(settings, user, mutation, target))) {
      this.#reportViolation(
        `${user} committed ${JSON.stringify(mutation)} on ${key} without permission`,
      );
    }
    switch (mutation.action) {
      case "put":
        this.#add(commit, mutation);
        break;
      case "delete":
        this.#delete(commit);
        break;
      case "deleteVersion":
        this.#remove(key, target);
        break;
      case "setAcl":
        if (target !== undefined) target.isPublic = mutation.isPublic;
        break;
      case "setTag":
        if (target !== undefined) target.isTagged = mutation.isTagged;
        break;
      case "configure":
        this.#replacedSettings.push({ settings: this.#settings, replacedBy: mutation });
        this.#settings = { ...this.#settings, ...mutation.settings };
    }
  }

  /**
   * Finds the lifecycle rule that explains the difference between `commit.ids` and the model, and
   * returns its type.
   */
  expire(commit: Commit, nowMs: number): Rule["type"] | undefined {
    const { key, ids } = commit;
    const versions = this.versionsOf(key);
    const hasNewDeleteMarker = ids.length > versions.length;
    const version = hasNewDeleteMarker ? versions[0] : versions.find(({ id }) => !ids.includes(id));
    if (version === undefined) return undefined;
    const rule = this.#settingsInEffect()
      .flatMap(({ rules }) => rules)
      .find((rule) => isDue(rule, versions, version, nowMs));
    if (rule === undefined)
      this.#reportViolation(`lifecycle expired ineligible version ${version.id} of ${key}`);
    if (version === versions[0] && version.body !== undefined) this.#delete(commit);
    else this.#remove(key, version);
    return rule?.type;
  }

  #settingsInEffect(): readonly Settings[] {
    return [this.#settings, ...this.#replacedSettings.map(({ settings }) => settings)];
  }

  #permits(settings: Settings, user: string, mutation: Mutation, target?: Version): boolean {
    if (mutation.action === "put") {
      if (mutation.isPublic && hasStatement(settings, "Deny", user, "setAcl")) return false;
      if (mutation.isTagged && hasStatement(settings, "Deny", user, "setTag")) return false;
    }
    return this.#allows(settings, user, mutation.action, target);
  }

  #allows(settings: Settings, user: string, action: Action, target?: Version): boolean {
    if (hasStatement(settings, "Deny", user, action)) return false;
    if (hasStatement(settings, "Allow", user, action)) return true;
    switch (action) {
      case "read":
        return [this.spec.owner, target?.owner].includes(user) || target?.isPublic === true;
      case "setAcl":
      case "setTag":
        return user === target?.owner;
      case "put":
      case "delete":
        return user === this.spec.owner || settings.writers.includes(user);
      case "deleteVersion":
      case "configure":
        return user === this.spec.owner;
    }
  }

  #add(
    { user, key, ids, startedAtMs }: Commit,
    content: Pick<Version, "body" | "isPublic" | "isTagged">,
  ): void {
    const { isVersioned, quotaBytes = Infinity } = this.spec;
    const version = { ...content, id: ids[0] ?? "missing", owner: user, writtenAtMs: startedAtMs };
    this.#versions.set(key, [version, ...(isVersioned ? this.versionsOf(key) : [])]);
    const bytes = [...this.#versions.values()]
      .flat()
      .reduce((sum, { body = "" }) => sum + body.length, 0);
    if (bytes > quotaBytes)
      this.#reportViolation(`${bytes} bytes exceed the quota of ${quotaBytes}`);
  }

  #delete(commit: Commit): void {
    if (this.spec.isVersioned)
      this.#add(commit, { body: undefined, isPublic: false, isTagged: false });
    else this.#versions.delete(commit.key);
  }

  #remove(key: string, version: Version | undefined): void {
    const others = this.versionsOf(key).filter((other) => other !== version);
    this.#versions.set(key, others);
  }
}

function hasStatement(
  { policy }: Settings,
  effect: Statement["effect"],
  user: string,
  action: Action,
): boolean {
  return policy.some(
    (each) => each.effect === effect && each.user === user && each.action === action,
  );
}

function isDue(rule: Rule, versions: readonly Version[], version: Version, nowMs: number): boolean {
  const isLoneMarker = version.body === undefined && versions.length === 1;
  if (rule.type === "marker") return isLoneMarker;
  const newer = versions.slice(0, versions.indexOf(version));
  const isOld = ({ writtenAtMs }: Version) => Math.floor(writtenAtMs) + rule.days * DAY_MS <= nowMs;
  if (rule.type === "noncurrent") return newer.length > rule.retained && newer.some(isOld);
  const isCurrentObject = newer.length === 0 && version.body !== undefined;
  return (
    (isCurrentObject || isLoneMarker) && isOld(version) && (version.isTagged || !rule.needsTag)
  );
}
