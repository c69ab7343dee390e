/** The arguments and options that several `kelp volume` commands share. */
import type { Command } from "commander";
import {
  checkSize,
  parseSpec,
  SECTOR_SIZE,
  type VolumeSpec,
} from "../../../block/volume/record.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { parseBinarySize } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";

export interface LayoutFlags extends MapFlags {
  readonly pool?: string;
  readonly objectSize?: number;
}

export function volumeCommand(parent: Command, name: string, summary: string): Command {
  return addQueryOptions(subcommand(parent, name, summary));
}

export function addLayoutOptions(command: Command): Command {
  return command
    .option("--pool <name>", "existing pool for the data (default: volumes)")
    .option("--object-size <size>", "a power of two from 4K to 4M (default: 1M)", (text) => {
      const objectSize = parseBinarySize(text);
      checkSize(SECTOR_SIZE, objectSize);
      return objectSize;
    });
}

export function parseVolumeName(text: string): string {
  if (parseSpec(text).snapshot === undefined) return text;
  throw usageError(`expected the name of a volume, but ${text} names a snapshot`);
}

export interface SnapshotSpec extends VolumeSpec {
  readonly snapshot: string;
}

export function parseSnapshotSpec(text: string): SnapshotSpec {
  const { name, snapshot } = parseSpec(text);
  if (snapshot !== undefined) return { name, snapshot };
  throw usageError(`expected a snapshot, as in ${name}@monday`);
}
