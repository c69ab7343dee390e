"""A pytest plugin that reuses each user's token. The suite would otherwise spend much of its time signing in."""
import swiftclient

_get_auth = swiftclient.get_auth
_tokens = {}


def get_auth(*args, **kwargs):
    key = repr((args, kwargs))
    if key not in _tokens:
        _tokens[key] = _get_auth(*args, **kwargs)
    return _tokens[key]


swiftclient.get_auth = get_auth
