/** The former names of commands. Scripts depend on them, so never remove an entry. */

/** Each replacement takes the same arguments, and has the same output and exit codes. */
export const MOVED_COMMANDS: ReadonlyMap<string, string> = new Map([
  ["balancer", "pg balancer"],
  ["blocklist", "cluster blocklist"],
  ["epochs", "map history"],
  ["flag", "cluster flag"],
  ["import", "bucket import"],
  ["kms", "gateway kms"],
  ["oidc", "user oidc"],
  ["osd disks", "disk ls"],
  ["osd replace", "disk replace"],
  ["pool df", "df --pools"],
  ["progress", "status --progress"],
  ["quorum", "monitor ls"],
  ["quorum info", "monitor ls"],
  ["quorum status", "monitor ls"],
  ["s3 create", "bucket create"],
  ["s3 encrypt", "bucket encrypt"],
  ["s3 lifecycle", "bucket lifecycle"],
  ["s3 mb", "bucket create"],
  ["s3 notify", "bucket notify"],
  ["s3 policy", "bucket policy"],
  ["s3 public", "bucket public"],
  ["s3 rb", "bucket rm"],
  ["s3 versioning", "bucket versioning"],
  ["s3 website", "bucket website"],
  ["token", "host token"],
  ["token add", "host add --token-only"],
  ["token create", "host add --token-only"],
  ["undo", "map undo"],
  ["upmap", "pg upmap"],
  ["upmap rm-pg-upmap", "pg upmap rm --only mapping"],
  ["upmap rm-pg-upmap-items", "pg upmap rm --only items"],
  ["webhook", "bucket webhook"],
]);

/** The words that may precede a command's name, and their equivalents after it. */
const PREFIX_WORDS = new Map([
  ["help", "--help"],
  ["--", "--"],
]);

/** Replaces the longest former name at the start of a command line. */
export function resolveAlias(args: readonly string[]): readonly string[] {
  const name: string[] = [];
  const options: string[] = [];
  let resolved = args;
  // A former name has at most two words, and one prefix word.
  for (const [index, word] of args.slice(0, 3).entries()) {
    const option = PREFIX_WORDS.get(word);
    if (option !== undefined) {
      options.push(option);
      continue;
    }
    name.push(word);
    const current = MOVED_COMMANDS.get(name.join(" "));
    if (current) resolved = [...current.split(" "), ...options, ...args.slice(index + 1)];
  }
  return resolved;
}
