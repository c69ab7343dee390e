/** The arguments and options that several `kelp volume` commands share. */
import type { Command } from "@commander-js/extra-typings";
import {
  checkSize,
  parseSpec,
  SECTOR_SIZE,
  type VolumeSpec,
} from "../../../block/volume/record.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { parseSize } from "../../args/parsers.ts";
import { optionGroup, subcommand } from "../../args/subcommand.ts";
import { addQueryOptions } from "../../connect/latest-map.ts";

export function volumeCommand(parent: Command, name: string, summary: string) {
  return addQueryOptions(subcommand(parent, name, summary));
}

export const addLayoutOptions = optionGroup((command) =>
  command
    .option("--pool <name>", "existing pool for the data (default: volumes)")
    .option("--object-size <size>", "a power of two from 4K to 4M (default: 1M)", (text) => {
      const objectSize = parseSize(text);
      checkSize(SECTOR_SIZE, objectSize);
      return objectSize;
    }),
);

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
