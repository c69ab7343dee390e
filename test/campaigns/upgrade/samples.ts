/**
 * `samples.js [FILE]...` prints a line for each sample: its format, the digest of its value, and its
 * encoding by this build. The samples come from the files, or else are generated.
 */
import { readFileSync } from "node:fs";
import { register } from "node:module";

// Generating samples provokes many decoding errors, whose stacks would take most of the time.
Error.stackTraceLimit = 0;
// The hook affects only the modules that are loaded later.
register("./expose-constants.js", import.meta.url);
const { digestValue, findFormats, generateSamples } = await import("./formats.ts");
const formats = await findFormats();

function describeSample(name: string, bytes: Uint8Array): string {
  const format = formats.get(name);
  if (format === undefined) throw new Error("no such format");
  const value = format.decode(bytes);
  return `${name}\t${digestValue(value)}\t${Buffer.from(format.encode(value)).toString("hex")}\n`;
}

function describeLine(line: string): string {
  const [name = "", , hex = ""] = line.split("\t");
  try {
    return describeSample(name, Buffer.from(hex, "hex"));
  } catch (error) {
    return `${name}\t${error}\n`;
  }
}

const files = process.argv.slice(2);
const lines =
  files.length > 0
    ? files.flatMap((file) => readFileSync(file, "utf8").trimEnd().split("\n").map(describeLine))
    : [...formats].flatMap(([name, format]) =>
        generateSamples(name, format).map((bytes) => describeSample(name, bytes)),
      );
process.stdout.write(lines.join(""));
