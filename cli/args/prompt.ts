/** Questions on the terminal. They go to standard error, so that the output can be redirected. */
import { createInterface } from "node:readline";

/** Returns the line that the user types, without surrounding spaces, or undefined after Ctrl-D. */
export async function readAnswer(prompt: string): Promise<string | undefined> {
  process.stderr.write(prompt);
  const lines = createInterface({ input: process.stdin });
  const { value, done } = await lines[Symbol.asyncIterator]().next();
  lines.close();
  if (done) process.stderr.write("\n");
  return value?.trim();
}
