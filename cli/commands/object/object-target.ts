/** Where an object goes that is read: into a file, a pipe, or before somebody's eyes. */
import { once } from "node:events";
import { type FileHandle, open } from "node:fs/promises";
import type { Writable } from "node:stream";
import type { ReadPiece } from "../../../cluster/client/whole-object.ts";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { CommandError } from "../../args/failure.ts";
import { fileFailure } from "../../args/map-file.ts";
import { formatBytes } from "../../output/amount.ts";
import { writeOut } from "../../output/write-out.ts";
import { printable } from "../znode/printable.ts";

/** More than that nobody reads on a screen. */
const SCREEN_BYTES_MAX = 1 << 20;

export interface ObjectTarget {
  take(piece: ReadPiece): Promise<void>;
  close(): Promise<void>;
}

/** Made by its first piece: an object that is not there leaves a file of that name as it was. */
export function fileTarget(path: string): ObjectTarget {
  let file: FileHandle | undefined;
  return {
    async take({ data }) {
      try {
        file ??= await open(path, "w");
        await file.writeFile(data);
      } catch (error) {
        throw fileFailure(path, error);
      }
    },
    close: async () => {
      await file?.close();
    },
  };
}

/** As it is, at the reader's pace. One that stops reading is no failure; then what is left goes nowhere. */
export function streamTarget(output: Writable): ObjectTarget {
  return {
    async take({ data }) {
      if (output.destroyed || output.write(data)) return;
      try {
        await once(output, "drain");
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "EPIPE") throw error;
      }
    },
    close: async () => {},
  };
}

/** For a terminal, to which raw bytes could do anything. */
export function screenTarget(output: Writable): ObjectTarget {
  return {
    async take({ data, size }) {
      if (size > SCREEN_BYTES_MAX) {
        const text = `${formatBytes(size)} are too much for a terminal; name a file, or - for all the same`;
        throw new CommandError(EXIT_CODE.usage, text);
      }
      await writeOut(output, [printable(data)]);
    },
    close: async () => {},
  };
}
