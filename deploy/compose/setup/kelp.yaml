# Declare users and buckets here. User 1000 must be able to read the files of the secrets.
#
# users:
#   app: { keys: [{ accessKey: app, secretKey: { file: app-secret } }] }
# buckets:
#   photos: { owner: app }
volumes: {}
