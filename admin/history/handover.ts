/** Warns before a "handover": a restore that gives data to another owner (invariant H22). */

/** `isUnseenHandover` recognizes the warning by this text. */
const PREFIX = "this gives data of ";

export interface OwnedTarget {
  /** The bucket, volume or file system, for example `s3://photos` or `fs:home`. */
  readonly target: string;
  /** A user ID. Undefined for a volume or file system that has no provisioner. */
  readonly owner: string | undefined;
}

/** Returns no warning if the destination belongs to the source's owner, or to the operator. */
export function describeHandover(source: OwnedTarget, destination: OwnedTarget): string[] {
  if (destination.owner === undefined || destination.owner === source.owner) return [];
  const giver = source.owner === undefined ? "the operator" : `user ${source.owner}`;
  return [
    `${PREFIX}${giver} (${source.target}) to user ${destination.owner}, who owns ${destination.target}.`,
  ];
}

/**
 * Whether `warning` is a handover that was not among the warnings that the user has confirmed.
 * Another user can create or replace the destination between the question and the answer.
 */
export function isUnseenHandover(warning: string, shownWarnings: string | undefined): boolean {
  // A script that confirms in advance has seen no warnings, and accepts all of them.
  if (shownWarnings === undefined) return false;
  const isHandover = warning.startsWith(PREFIX);
  return isHandover && !shownWarnings.includes(warning);
}
