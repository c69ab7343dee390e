import { Option } from "@commander-js/extra-typings";

/** Accepted and ignored, so that the scripts and units of older releases still start. */
export const blobStoreOption = () => new Option("--blob-store <kind>", "ignored").hideHelp();
