/**
 * The warnings that a restore may give others access to data. A *handover* gives it to another owner
 * (invariant H22). An *exposure* puts it under newer settings, such as a policy (invariant H18).
 */

/** `isUnseenAccessWarning` recognizes the warnings by these texts. */
const PREFIX = "this gives data of ";
export const EXPOSURE_WARNING =
  "these settings will apply to the restored objects; review them first:";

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
 * Whether `warning` is about access, and was not among the warnings that the user has confirmed.
 * The question may have been about something else, or another user may have replaced the destination
 * before the answer.
 */
export function isUnseenAccessWarning(warning: string, shownWarnings: string | undefined): boolean {
  // A script that confirms in advance has seen no warnings, and accepts all of them.
  if (shownWarnings === undefined) return false;
  const isAboutAccess = warning.startsWith(PREFIX) || warning === EXPOSURE_WARNING;
  return isAboutAccess && !shownWarnings.includes(warning);
}
