# check.sh PROGRAM: fails if a program with a planted bug left wrong data. A program that reported
# a failure may leave its work undone.
set -eu

request() {
  curl --silent --show-error --aws-sigv4 "aws:amz:$AWS_REGION:s3" \
    --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" \
    --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$@"
}

read_object() {
  request "$AWS_ENDPOINT_URL/data/$1"
}

read_status() {
  request --output /dev/null --write-out '%{http_code}' "$AWS_ENDPOINT_URL/data/$1"
}

has_failed() {
  [ "$KELP_COMMAND_STATUS" != 0 ]
}

# expect NAME ACTUAL EXPECTED
expect() {
  [ "$2" = "$3" ] && return
  echo "$1 is \"$2\" instead of \"$3\""
  exit 1
}

case $1 in
commit)
  if has_failed && [ "$(read_status log/1)" = 404 ]; then exit; fi
  expect 'the committed data file' "$(read_object "$(read_object log/1)")" rows
  ;;
append)
  ledger=$(read_object ledger)
  if has_failed && [ "$ledger" = opening ]; then exit; fi
  expect 'the ledger' "$ledger" opening,payment-1
  ;;
download)
  if has_failed && [ ! -e cache/model ]; then exit; fi
  cmp cache/model fixtures/data/model
  ;;
purge)
  if has_failed; then exit; fi
  for key in alice/mail alice/photo; do expect "the status of $key" "$(read_status $key)" 404; done
  ;;
checkpoint)
  if has_failed; then exit; fi
  expect 'the checkpoint' "$(read_object checkpoint)" step-2
  ;;
*)
  echo "unknown program: $1"
  exit 2
  ;;
esac
