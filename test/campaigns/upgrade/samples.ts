/**
 * `samples.js [FILE]...` prints a line for each sample: its format, the digest of its value, and its
 * encoding by this build. The samples come from the files, or else are generated.
 *
 * `samples.js --future FILE...` prints the samples that still decode with an unknown version or field.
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

function describeAcceptedFutures(line: string): string[] {
  const [name = "", , hex = ""] = line.split("\t");
  const format = formats.get(name);
  const futures = [`${hex}00`, ...(format?.isVersioned ? [`ff${hex.slice(2)}`] : [])];
  const isAccepted = (future: string): boolean => {
    try {
      format?.decode(Buffer.from(future, "hex"));
      return true;
    } catch (error) {
      if (Object(error).name !== "CodecError") throw error;
      return false;
    }
  };
  return futures.filter(isAccepted).map((future) => `${name}\t${future}\n`);
}

function listLines([first, ...others]: readonly string[]): string[] {
  const read = (file: string) => readFileSync(file, "utf8").trimEnd().split("\n");
  if (first === "--future") return others.flatMap(read).flatMap(describeAcceptedFutures);
  if (first !== undefined) return [first, ...others].flatMap(read).map(describeLine);
  return [...formats].flatMap(([name, format]) =>
    generateSamples(name, format).map((bytes) => describeSample(name, bytes)),
  );
}

process.stdout.write(listLines(process.argv.slice(2)).join(""));
