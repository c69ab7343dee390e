/** The warning before a restore gives data to another owner (invariant H22). */

const PREFIX = "this gives data of ";

export interface OwnedTarget {
  /** A target without its path. */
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
 * Whether a confirmation was given without this warning. Another user can create or replace the
 * destination between the question and the answer.
 */
export function isUnseenHandover(warning: string, shownWarnings: string | undefined): boolean {
  // A script that confirms in advance has seen no warnings, and accepts all of them.
  if (shownWarnings === undefined) return false;
  const isHandover = warning.startsWith(PREFIX);
  return isHandover && !shownWarnings.includes(warning);
}
