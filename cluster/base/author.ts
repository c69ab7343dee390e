/** The author of a change is `NAME@ADDRESS`, or the name of a daemon. */

/** Prefix of the author if an ordinary user or a provisioner has made the change. */
export const USER_AUTHOR_PREFIX = "user ";

/** Omits the address, so that a principal does not get another budget by changing it. */
export function principalOf(author: string): string {
  return author.includes("@") ? author.slice(0, author.lastIndexOf("@")) : author;
}
