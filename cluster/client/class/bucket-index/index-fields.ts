/** Limits and codecs shared by the method declarations of the bucket index class. */
import { bytes, record } from "../../../wire/codec.ts";
import { versioned } from "../../../wire/versioned.ts";
import { shortText } from "../class-method.ts";

export const PAGE_MAX = 1_000;
export const ID_SIZE_MAX = 64;

export const id = shortText(ID_SIZE_MAX);
export const position = bytes;
export const nothing = versioned(1, record({}));
