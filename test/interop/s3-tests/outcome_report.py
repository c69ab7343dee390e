"""A pytest plugin that appends one line per finished test to the file named by S3T_OUT: name, markers,
outcome, seconds and, unless it passed, the reason. Outcomes:

  passed          the test and its setup passed
  failed          the server's response failed an assertion
  timeout         the test ran past its limit
  client-too-old  the client library cannot send the request at all
  server-crash    the endpoint refused the connection
  not-configured  the test needs a section that the configuration lacks
  setup-error     the suite's set-up failed
  skipped         the suite skipped it

Each test has its own prefix for buckets, so that one whose buckets cannot be deleted does not fail those after it.
"""
import configparser, os, re, socket, sys
import pytest

OUT = os.environ.get('S3T_OUT')
_rows = {}
_fh = None


def _clean(s, n=300):
    s = re.sub(r'\s+', ' ', str(s)).strip()
    return s[:n]


def _too_old(e):
    t, m = type(e).__name__, str(e)
    if t == 'ParamValidationError' and ('Unknown parameter in' in m or 'must be one of' in m):
        return True
    if t == 'AttributeError' and re.search(r"'(S3|IAM|STS|S3Control|SNS)' object has no attribute", m):
        return True
    if t == 'AttributeError' and re.search(r"<botocore\.errorfactory\.\w+Exceptions object .* has no attribute", m):
        return True
    if t in ('UnknownServiceError', 'UnsupportedOperationError', 'MissingDependencyException', 'UnknownSignatureVersionError'):
        return True
    if t == 'TypeError' and 'unexpected keyword argument' in m and 'Config' in m or t == 'TypeError' and 'Got unexpected keyword argument' in m:
        return True
    return False


def _reason(e, rep):
    where = ''
    try:
        c = rep.longrepr.reprcrash
        where = '%s:%s: ' % (os.path.basename(c.path), c.lineno)
        # deepest line that lies in the suite's own test module
        for en in reversed(rep.longrepr.reprtraceback.reprentries):
            p = getattr(en, 'reprfileloc', None)
            if p is not None and 's3tests/functional/test_' in p.path.replace(os.sep, '/') or \
               p is not None and os.path.basename(p.path).startswith('test_'):
                where = '%s:%s: ' % (os.path.basename(p.path), p.lineno)
                break
    except Exception:
        pass
    return _clean(where + type(e).__name__ + ': ' + _clean(e, 260))


def pytest_configure(config):
    global _fh
    if OUT and not hasattr(config, 'workerinput'):
        _fh = open(OUT, 'w')
        _fh.write('nodeid\tmarkers\toutcome\tseconds\treason\n')
        _fh.flush()


def _port_open():
    c = configparser.RawConfigParser()
    c.read(os.environ['S3TEST_CONF'])
    try:
        socket.create_connection((c.defaults()['host'], int(c.defaults()['port'])), 5).close()
        return True
    except ConnectionRefusedError:
        return False
    except OSError:
        return True


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    m = sys.modules.get('s3tests.functional')
    if m is not None and getattr(m, 'prefix', None):
        m.prefix = m.choose_bucket_prefix(template='s3t-{random}-')


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    out = yield
    rep = out.get_result()
    e = call.excinfo.value if call.excinfo else None
    marks = sorted({m.name for m in item.iter_markers()} - {'parametrize', 'usefixtures', 'timeout', 'skip', 'skipif'})
    d = {'when': rep.when, 'marks': ','.join(marks), 'sec': call.duration, 'outcome': None, 'reason': ''}
    if rep.skipped:
        d['outcome'] = 'skipped'
        d['reason'] = _clean(rep.longrepr[2] if isinstance(rep.longrepr, tuple) else e)
    elif e is not None:
        r = _reason(e, rep)
        if 'Timeout >' in str(e):
            d['outcome'] = 'timeout'
        elif type(e).__name__ in ('EndpointConnectionError', 'ConnectionClosedError') or 'Connection refused' in str(e):
            d['outcome'] = 'server-crash' if not _port_open() else 'failed'
        elif type(e).__name__ == 'RuntimeError' and 'Your config file is missing' in str(e):
            d['outcome'] = 'not-configured'
        elif _too_old(e):
            d['outcome'] = 'client-too-old'
        else:
            d['outcome'] = 'setup-error' if rep.when == 'setup' else 'failed'
        d['reason'] = r
    elif rep.when == 'call':
        d['outcome'] = 'passed'
    rep.user_properties.append(('s3t', d))


def pytest_runtest_logreport(report):
    for k, d in report.user_properties:
        if k != 's3t' or d['when'] != report.when:
            continue
        r = _rows.setdefault(report.nodeid, {'marks': d['marks'], 'outcome': None, 'sec': 0.0, 'reason': ''})
        r['sec'] += d['sec']
        if d['when'] == 'teardown':
            if d['outcome'] not in (None, 'passed'):
                r['reason'] = _clean((r['reason'] + ' [teardown: ' + d['reason'] + ']').strip(), 420)
            if _fh:
                _fh.write('%s\t%s\t%s\t%.2f\t%s\n' % (report.nodeid, r['marks'], r['outcome'], r['sec'], r['reason']))
                _fh.flush()
        elif d['outcome'] is not None:
            r['outcome'], r['reason'] = d['outcome'], d['reason']


def pytest_unconfigure(config):
    if _fh:
        _fh.close()
