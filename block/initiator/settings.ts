/** Initiator settings for Kelp's targets. A test compares docs/how-to/volumes.md with them. */

export const MULTIPATH_CONFIG_PATH = "/etc/multipath/conf.d/kelp.conf";

/**
 * A path fails `fast_io_fail_tmo` seconds after its connection. With `detect_prio`, multipathd
 * would use the kernel's cached ALUA state, which is stale after a takeover.
 */
export const MULTIPATH_CONFIG = `devices {
    device {
        vendor "^KELP"
        product "^VOLUME"
        hardware_handler "1 alua"
        path_grouping_policy group_by_prio
        path_checker tur
        prio alua
        detect_prio no
        failback immediate
        fast_io_fail_tmo 2
        no_path_retry queue
    }
}
`;

/** Settings of open-iscsi's node records that determine how a device survives a failure. */
export const SESSION_SETTINGS = {
  // A silent server is detected within the sum of these two.
  "node.conn[0].timeo.noop_out_interval": 5,
  "node.conn[0].timeo.noop_out_timeout": 5,
  // I/O on a single path waits this long for its server. fast_io_fail_tmo overrides it.
  "node.session.timeo.replacement_timeout": 86_400,
  "node.session.queue_depth": 64,
};

export const LOGIN_SETTINGS = {
  "node.startup": "manual",
  "node.session.scan": "auto",
  "node.session.nr_sessions": 1,
  // By default, the first login to a server that is down takes two minutes to fail.
  "node.session.initial_login_retry_max": 1,
  "node.conn[0].timeo.login_timeout": 10,
  "node.session.auth.authmethod": "CHAP",
};
