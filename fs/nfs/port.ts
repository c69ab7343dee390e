/** NFS and MOUNT share this port. */
export const DEFAULT_NFS_PORT = 2049;
