/** Users as commands show them. */
import type { User, UserKey } from "../../../gateway/users/user.ts";
import { formatCount, formatTime } from "../../output/amount.ts";
import {
  type Cell,
  type Column,
  fieldLines,
  type TableOptions,
  tableLines,
} from "../../output/table.ts";
import { quotaText } from "../pool/pool-list.ts";

export interface ReportOptions extends TableOptions {
  /** Only where they were asked for. */
  readonly withSecrets?: boolean | undefined;
}

interface KeyReport extends Omit<UserKey, "secretKey"> {
  readonly secretKey: string | undefined;
}

export interface UserReport extends Omit<User, "keys"> {
  readonly keys: readonly KeyReport[];
}

export function userReport(user: User, { withSecrets = false }: ReportOptions = {}): UserReport {
  const keys = user.keys.map(({ secretKey, ...key }) => ({
    ...key,
    secretKey: withSecrets ? secretKey.reveal() : undefined,
  }));
  return { ...user, keys };
}

export function userLines(user: User, options: ReportOptions = {}): string[] {
  const { keys } = userReport(user, options);
  const keyFields = keys.flatMap(({ accessKey, secretKey, createdMs }): [string, Cell][] => [
    ["access key", `${accessKey}, of ${formatTime(createdMs)}`],
    ...(secretKey === undefined ? [] : [["secret key", secretKey] satisfies [string, Cell]]),
  ]);
  return fieldLines(
    [
      ["user", user.name],
      ["id", user.id],
      ["display name", user.displayName],
      ["e-mail", orDash(user.email)],
      ["tenant", orDash(user.tenant)],
      ["state", stateOf(user)],
      ["quota", quotaOf(user)],
      ["buckets", `at most ${formatCount(user.bucketsMax)}`],
      ["made", formatTime(user.createdMs)],
      ...keyFields,
    ],
    options,
  );
}

/** What a client is given. */
export function keyLines({ accessKey, secretKey }: UserKey, options: TableOptions = {}): string[] {
  const fields = [
    ["access key", accessKey],
    ["secret key", secretKey.reveal()],
  ] as const;
  return fieldLines(fields, options);
}

const COLUMNS: readonly Column[] = [
  { title: "NAME" },
  { title: "KEYS", align: "right" },
  { title: "STATE" },
  { title: "QUOTA" },
  { title: "E-MAIL" },
  { title: "DISPLAY NAME" },
];

export function userTable(users: readonly User[], options: TableOptions = {}): string[] {
  const rows = users.map((user) => [
    user.name,
    String(user.keys.length),
    stateOf(user),
    quotaOf(user),
    orDash(user.email),
    user.displayName,
  ]);
  return tableLines(COLUMNS, rows, options);
}

function stateOf({ isSuspended, isAdmin }: User): Cell {
  if (isSuspended) return { text: "suspended", style: "warning" };
  return isAdmin ? "admin" : "active";
}

function quotaOf({ quota: { bytesMax = 0, objectsMax = 0 } }: User): string {
  return quotaText({ quotaBytes: bytesMax, quotaObjects: objectsMax });
}

function orDash(text: string): string {
  return text === "" ? "-" : text;
}
