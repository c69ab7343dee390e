openapi: 3.1.0
info:
  title: Kelp admin API
  version: "1"
  description: Inspect and change the cluster, its users and its configuration. An
    operation whose x-audience is admin requires the API key of an admin. The
    role read-only may use the GET operations, except for znodes, objects and
    files. The role provisioner may use those of its own volumes and file
    systems, and get the capacity.
components:
  securitySchemes:
    apiKey:
      type: http
      scheme: basic
      description: A key pair from kelp user key create --api
    signature:
      type: apiKey
      in: header
      name: authorization
      description: "An S3 key, for the role user: AWS4-HMAC-SHA256, with the body's
        SHA-256 in x-amz-content-sha256"
    prometheusToken:
      type: http
      scheme: bearer
      description: The output of kelp auth prometheus-token
  schemas:
    Bucket:
      type: object
      required:
        - tenant
        - name
        - owner
        - createdMs
        - versioning
        - isPublic
        - callerGrants
      properties:
        tenant:
          type: string
        name:
          type: string
        owner:
          type: string
        createdMs:
          type: integer
          description: Milliseconds since 1970-01-01 UTC.
        versioning:
          type: string
        isPublic:
          type: boolean
          description: Whether the bucket's policy or ACL is public.
        callerGrants:
          type: array
          items:
            type: object
            required:
              - access
              - prefix
            properties:
              access:
                enum:
                  - read
                  - write
                  - replicate
                description: Each includes read access. `replicate` lets another cluster
                  replicate to the bucket.
              prefix:
                type: string
        usage:
          type: object
          required:
            - objects
            - bytes
          description: Omitted if the index is unavailable, or the caller may list only a
            prefix.
          properties:
            objects:
              type: integer
              minimum: 0
              maximum: 9007199254740991
            bytes:
              type: integer
              minimum: 0
              maximum: 9007199254740991
            historyBytes:
              type: integer
              minimum: 0
              maximum: 9007199254740991
        settings:
          type: object
          required:
            - grants
            - quota
            - cors
            - tags
            - storageClass
          description: Omitted for a caller who only has a grant.
          properties:
            grants:
              type: array
              items:
                type: object
                required:
                  - type
                  - name
                  - access
                  - prefix
                  - isOrphaned
                properties:
                  type:
                    enum:
                      - user
                      - group
                  name:
                    type: string
                    minLength: 1
                    maxLength: 128
                  access:
                    enum:
                      - read
                      - write
                      - replicate
                    description: Each includes read access. `replicate` lets another cluster
                      replicate to the bucket.
                  prefix:
                    type: string
                  isOrphaned:
                    type: boolean
                    description: The user was removed, so the grant has no effect.
            quota:
              type: object
              additionalProperties: false
              description: Limits on a bucket, or on the total of a user's buckets. In a
                request, 0 removes a limit and an omitted limit is unchanged. A
                response has only the limits that apply.
              properties:
                bytesMax:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                objectsMax:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
            cors:
              type: array
              items:
                type: object
                required:
                  - origins
                  - methods
                  - headers
                  - exposedHeaders
                additionalProperties: false
                properties:
                  id:
                    type: string
                  origins:
                    type: array
                    items:
                      type: string
                      minLength: 1
                  methods:
                    type: array
                    items:
                      enum:
                        - GET
                        - PUT
                        - HEAD
                        - POST
                        - DELETE
                  headers:
                    type: array
                    items:
                      type: string
                  exposedHeaders:
                    type: array
                    items:
                      type: string
                  maxAgeSeconds:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
            tags:
              type: array
              items:
                type: object
                required:
                  - key
                  - value
                additionalProperties: false
                properties:
                  key:
                    type: string
                  value:
                    type: string
            storageClass:
              type: string
              description: The class of new objects that request none.
            tempUrlKeys:
              type: integer
              minimum: 0
              maximum: 9007199254740991
            historyMs:
              type: integer
              minimum: 0
              maximum: 9007199254740991
            conversion:
              type: object
              required:
                - state
                - startedAtMs
                - keepsClasses
                - scanned
                - failures
              properties:
                state:
                  enum:
                    - running
                    - waiting
                    - incomplete
                    - done
                startedAtMs:
                  type: integer
                  description: Milliseconds since 1970-01-01 UTC.
                keepsClasses:
                  type: boolean
                  description: Each object moves to the pool of its own class.
                scanned:
                  type: object
                  required:
                    - objects
                    - bytes
                  properties:
                    objects:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    bytes:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                failures:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                problem:
                  type: string
                  description: Why the conversion waits, or its first failure.
    EndpointStatus:
      type: object
      properties:
        endpoint:
          type: object
          required:
            - name
            - addresses
            - port
            - s3Url
            - proxies
          properties:
            name:
              type: string
            address:
              type: string
            addresses:
              type: array
              items:
                type: string
            candidates:
              type: array
              items:
                type: object
                required:
                  - host
                  - isHolder
                  - held
                description: A host that may hold floating addresses. `isHolder` refers to the
                  first one.
                properties:
                  host:
                    type: string
                  isHolder:
                    type: boolean
                  held:
                    type: array
                    items:
                      type: string
                  problem:
                    type: string
            port:
              type: integer
            s3Url:
              type: string
            dashboardUrl:
              type: string
            proxies:
              type: array
              items:
                type: string
            certificate:
              type: object
              required:
                - issuer
                - expiresMs
                - coversBuckets
              description: The operator's certificate. Absent if clients must trust the
                cluster's CA.
              properties:
                issuer:
                  type: string
                expiresMs:
                  type: integer
                  description: Milliseconds since 1970-01-01 UTC.
                coversBuckets:
                  type: boolean
            certificateFiles:
              type: object
              required:
                - host
                - certFile
                - keyFile
              properties:
                host:
                  type: string
                certFile:
                  type: string
                keyFile:
                  type: string
    Failure:
      type: object
      required:
        - code
        - message
      properties:
        code:
          type: string
        message:
          type: string
        details:
          type: object
          additionalProperties:
            type: string
    FileSystem:
      type: object
      required:
        - name
        - id
        - pool
        - createdMs
        - group
        - clients
        - isReadOnly
        - squashesRoot
        - requiresPrivilegedPort
        - trustsLoopback
        - maxBytes
        - maxFiles
        - grants
        - state
        - servers
      properties:
        name:
          type: string
        id:
          type: string
        owner:
          type: string
          description: The user ID of its provisioner.
        origin:
          type: string
          description: The NAME@SNAPSHOT of a clone's source.
        isCloning:
          type: boolean
          description: Set until a clone has all its files.
        pool:
          type: string
          description: The pool for its bulk data. A deleted pool is named by its ID.
        erasureCoded:
          type: array
          items:
            type: object
            required:
              - pool
              - profile
              - bytes
            properties:
              pool:
                type: string
              profile:
                type: string
              bytes:
                type: integer
                minimum: 0
                maximum: 9007199254740991
          description: The data in each erasure-coded pool, without parity. The rest is
            replicated.
        convertedPercent:
          type: integer
          description: The percentage of the data that is in `pool`, during a conversion.
        createdMs:
          type: integer
          description: Milliseconds since 1970-01-01 UTC.
        historyMs:
          type: integer
          description: The history period, if it has one.
        group:
          type: string
          description: The group of NFS servers that exports the file system.
        clients:
          type: array
          items:
            type: string
          description: The IP addresses and CIDR ranges that have access.
        isReadOnly:
          type: boolean
        squashesRoot:
          type: boolean
          description: Whether user and group 0 are treated as 65534.
        requiresPrivilegedPort:
          type: boolean
          description: Whether source ports must be below 1024.
        trustsLoopback:
          type: boolean
          description: Exempts connections over loopback from root squashing and the port
            check.
        maxBytes:
          type: integer
          minimum: 0
          description: 0 means no limit.
        maxFiles:
          type: integer
          minimum: 0
          description: 0 means no limit.
        grants:
          type: array
          items:
            type: object
            required:
              - host
              - addresses
            properties:
              host:
                type: string
              addresses:
                type: array
                items:
                  type: string
          description: The hosts that have access in addition to `clients`.
        state:
          enum:
            - active
            - starting
            - failed
            - offline
            - cloning
            - removing
          description: A file system is offline while its group has no active server. It
            is failed after an error, until a server reopens it.
        usage:
          type: object
          required:
            - bytes
            - files
          description: Before replication. Absent if it cannot be read.
          properties:
            bytes:
              type: integer
              minimum: 0
              maximum: 9007199254740991
            files:
              type: integer
              minimum: 0
              maximum: 9007199254740991
            snapshotBytes:
              type: integer
              description: Data that only snapshots use, if any exist.
        mountAddress:
          type: string
          description: The host:port that follows a failover, if there is a floating
            address.
        floatingAddress:
          type: string
          description: Like `mountAddress`, but always with an IP address.
        servers:
          type: array
          items:
            type: object
            required:
              - address
              - host
              - group
              - isActive
            properties:
              address:
                type: string
                description: The host:port that clients mount.
              host:
                type: string
              group:
                type: string
              isActive:
                type: boolean
          description: The servers of its group, the active one first.
    Health:
      type: object
      properties:
        status:
          type: string
          enum:
            - HEALTH_OK
            - HEALTH_WARN
            - HEALTH_ERR
        checks:
          type: array
          items:
            type: object
            properties:
              code:
                type: string
              severity:
                type: string
                enum:
                  - HEALTH_OK
                  - HEALTH_WARN
                  - HEALTH_ERR
              summary:
                type: string
              explanation:
                type: string
              command:
                type: string
              count:
                type: number
              details:
                type: array
                items:
                  type: string
                maxItems: 51
              isMuted:
                type: boolean
            required:
              - code
              - severity
              - summary
              - explanation
              - command
              - count
              - details
              - isMuted
            additionalProperties: false
          maxItems: 128
      required:
        - status
        - checks
      additionalProperties: false
    Impact:
      type: object
      properties:
        text:
          type: string
        pgs:
          type: integer
          minimum: 0
          maximum: 4294967295
        objects:
          type: number
        bytes:
          type: number
        fullest:
          type: object
          properties:
            osd:
              type: integer
              minimum: 0
              maximum: 4294967295
            dataBytes:
              type: number
            utilization:
              type: number
            isNearfull:
              type: boolean
          required:
            - osd
            - dataBytes
            - utilization
            - isNearfull
          additionalProperties: false
        undersizedCount:
          type: integer
          minimum: 0
          maximum: 4294967295
        belowMinSizeCount:
          type: integer
          minimum: 0
          maximum: 4294967295
        belowMinSize:
          type: array
          items:
            type: object
            properties:
              pool:
                type: integer
                minimum: 0
                maximum: 9007199254740991
              seed:
                type: integer
                minimum: 0
                maximum: 4294967295
            required:
              - pool
              - seed
            additionalProperties: false
          maxItems: 100
        unreportedCount:
          type: integer
          minimum: 0
          maximum: 4294967295
        mayRebalance:
          type: boolean
        erasure:
          type: object
          properties:
            profile:
              type: object
              properties:
                k:
                  type: integer
                  minimum: 0
                  maximum: 4294967295
                m:
                  type: integer
                  minimum: 0
                  maximum: 4294967295
              required:
                - k
                - m
              additionalProperties: false
            failureDomain:
              type: string
            fragmentsPerDomain:
              type: integer
              minimum: 0
              maximum: 4294967295
            usableBytes:
              type: number
            placedCount:
              type: integer
              minimum: 0
              maximum: 4294967295
            readHosts:
              type: integer
              minimum: 0
              maximum: 4294967295
            writeHosts:
              type: integer
              minimum: 0
              maximum: 4294967295
            hasSpareOsd:
              type: boolean
            alternative:
              type: object
              properties:
                k:
                  type: integer
                  minimum: 0
                  maximum: 4294967295
                m:
                  type: integer
                  minimum: 0
                  maximum: 4294967295
              required:
                - k
                - m
              additionalProperties: false
          required:
            - profile
            - placedCount
            - readHosts
            - writeHosts
            - hasSpareOsd
          additionalProperties: false
        duration:
          type: object
          properties:
            seconds:
              type: number
            bytesPerSecond:
              type: number
            isMeasured:
              type: boolean
          required:
            - seconds
            - bytesPerSecond
            - isMeasured
          additionalProperties: false
      required:
        - text
        - pgs
        - objects
        - bytes
        - undersizedCount
        - belowMinSizeCount
        - belowMinSize
        - unreportedCount
        - mayRebalance
      additionalProperties: false
    MasterKey:
      type: object
      required:
        - name
        - isEnabled
        - versionCount
        - createdMs
        - rotatedMs
      properties:
        name:
          type: string
          description: NAME, or TENANT:NAME for the buckets of a tenant.
        isEnabled:
          type: boolean
        versionCount:
          type: integer
          minimum: 0
          maximum: 9007199254740991
        createdMs:
          type: integer
          description: Milliseconds since 1970-01-01 UTC.
        rotatedMs:
          type: integer
          description: Milliseconds since 1970-01-01 UTC.
    NfsClient:
      type: object
      required:
        - id
        - name
        - address
        - group
        - status
        - idleMs
        - fileSystems
        - openCount
        - lockCount
        - locks
      properties:
        id:
          type: string
        name:
          type: string
          description: Chosen by the client, and not verified.
        address:
          type: string
        group:
          type: string
        status:
          enum:
            - active
            - reclaiming
            - unresponsive
            - expiring
        idleMs:
          type: integer
          description: The time since the last lease renewal.
        fileSystems:
          type: array
          items:
            type: string
          description: Up to 8 in which it has recently had open files.
        openCount:
          type: integer
          minimum: 0
          maximum: 9007199254740991
        lockCount:
          type: integer
          minimum: 0
          maximum: 9007199254740991
        locks:
          type: array
          items:
            type: object
            required:
              - fileSystem
              - inode
              - type
              - start
            properties:
              fileSystem:
                type: string
              inode:
                type: integer
                minimum: 0
                maximum: 9007199254740991
              path:
                type: string
                description: Absent if a short search does not find the file, and for the role
                  read-only.
              type:
                enum:
                  - read
                  - write
              start:
                type: string
                description: The offset of the first byte, as a 64-bit decimal number.
              end:
                type: string
                description: The offset of the last byte. Absent if the lock has no end.
          description: May be fewer than lockCount.
    Replication:
      type: object
      required:
        - bucket
        - role
        - term
        - rules
        - copiesDeleteMarkers
        - pendingVersions
        - pendingBytes
        - failedVersions
        - isCounting
        - failures
      properties:
        bucket:
          type: string
        role:
          enum:
            - none
            - source
            - replica
            - retiring
          description: A replica is read-only, as is a source that is retiring in a
            failback.
        term:
          type: integer
          minimum: 0
          description: The number of failovers and failbacks.
        target:
          type: string
          description: REMOTE/BUCKET
        rules:
          type: array
          items:
            type: string
            description: The objects that an enabled rule selects.
        copiesDeleteMarkers:
          type: boolean
        pendingVersions:
          type: integer
          minimum: 0
          description: Includes the failed versions.
        pendingBytes:
          type: integer
          minimum: 0
          maximum: 9007199254740991
        failedVersions:
          type: integer
          minimum: 0
          maximum: 9007199254740991
        isCounting:
          type: boolean
          description: More versions may be pending than are counted.
        lagMs:
          type: integer
          minimum: 0
          description: The age of the oldest unsent change.
        problem:
          type: string
          description: The error that stops the whole bucket.
        failures:
          type: array
          items:
            type: object
            required:
              - key
              - error
            properties:
              key:
                type: string
              error:
                type: string
    Session:
      type: object
      required:
        - dashboards
        - canManageOsds
      properties:
        user:
          type: object
          required:
            - name
            - id
            - tenant
            - displayName
            - role
          description: Omitted if the caller is not signed in.
          properties:
            name:
              type: string
            id:
              type: string
            tenant:
              type: string
            displayName:
              type: string
            role:
              enum:
                - user
                - read-only
                - admin
                - provisioner
              description: The role in the admin API and the dashboard. An S3 key always has
                the role user.
        secret:
          type: string
          description: Returned only by a sign-in. Send it as X-Session-Secret, with the
            cookie.
        providers:
          type: array
          items:
            type: string
          description: The OIDC providers, if the caller is not signed in.
        s3Url:
          type: string
          description: Omitted if no gateway is running.
        dashboards:
          type: array
          items:
            type: object
            required:
              - name
              - url
            properties:
              name:
                type: string
              url:
                type: string
        canManageOsds:
          type: boolean
          description: Whether an agent can start and stop OSDs.
        isLocal:
          type: boolean
          description: Whether kelp up runs the cluster.
        needsDisk:
          type: boolean
          description: Whether a new OSD needs a host and a disk, as it does outside kelp
            up.
    User:
      type: object
      required:
        - name
        - id
        - displayName
        - email
        - tenant
        - role
        - groups
        - isSuspended
        - keys
        - apiKeys
        - bucketsMax
        - quota
        - createdMs
      properties:
        name:
          type: string
        id:
          type: string
          description: The owner ID shown in S3 responses.
        displayName:
          type: string
        email:
          type: string
        tenant:
          type: string
        role:
          enum:
            - user
            - read-only
            - admin
            - provisioner
          description: The role in the admin API and the dashboard. An S3 key always has
            the role user.
        groups:
          type: array
          items:
            type: string
        oidc:
          type: object
          required:
            - issuer
            - subject
          properties:
            issuer:
              type: string
            subject:
              type: string
        isSuspended:
          type: boolean
        keys:
          type: array
          items:
            type: object
            required:
              - accessKey
              - createdMs
            properties:
              accessKey:
                type: string
              createdMs:
                type: integer
                description: Milliseconds since 1970-01-01 UTC.
              policy:
                type: string
                description: An identity policy, as JSON text. It can only restrict access.
              readsAllBuckets:
                type: boolean
        apiKeys:
          type: array
          items:
            type: object
            required:
              - accessKey
              - createdMs
            properties:
              accessKey:
                type: string
              createdMs:
                type: integer
                description: Milliseconds since 1970-01-01 UTC.
              isRgwAdmin:
                type: boolean
        managedBy:
          type: string
        bucketsMax:
          type: integer
          minimum: 0
          maximum: 9007199254740991
        quota:
          type: object
          additionalProperties: false
          description: Limits on a bucket, or on the total of a user's buckets. In a
            request, 0 removes a limit and an omitted limit is unchanged. A
            response has only the limits that apply.
          properties:
            bytesMax:
              type: integer
              minimum: 0
              maximum: 9007199254740991
            objectsMax:
              type: integer
              minimum: 0
              maximum: 9007199254740991
        rateLimit:
          type: object
          additionalProperties: false
          description: Limits on each gateway. In a request, 0 removes a limit and an
            omitted limit is unchanged.
          properties:
            requestsPerSecond:
              type: integer
              minimum: 0
              maximum: 9007199254740991
            bytesPerSecond:
              type: integer
              minimum: 0
              maximum: 9007199254740991
        policy:
          type: string
          description: An identity policy, as JSON text. It can only restrict access.
        createdMs:
          type: integer
          description: Milliseconds since 1970-01-01 UTC.
    Volume:
      type: object
      required:
        - name
        - size
        - pool
        - createdMs
        - snapshotCount
        - state
        - attachedBy
        - isPaused
      properties:
        name:
          type: string
        owner:
          type: string
          description: The user ID of its provisioner.
        size:
          type: integer
          minimum: 0
          maximum: 9007199254740991
        pool:
          type: string
        createdMs:
          type: integer
          description: Milliseconds since 1970-01-01 UTC.
        parent:
          type: string
          description: The VOLUME or VOLUME@SNAPSHOT whose data it shares, even if removed.
        origin:
          type: string
          description: The source it was cloned from. Never changes.
        snapshotCount:
          type: integer
          minimum: 0
          maximum: 9007199254740991
        historyMs:
          type: integer
          description: The history period, unless it is off.
        rateLimit:
          type: object
          properties:
            requestsPerSecond:
              type: integer
              minimum: 0
              maximum: 9007199254740991
            bytesPerSecond:
              type: integer
              minimum: 0
              maximum: 9007199254740991
        state:
          enum:
            - available
            - attached
            - importing
            - removing
        attachedBy:
          type: array
          items:
            type: string
          description: The processes that use it or its snapshots.
        pendingWork:
          type: object
          required:
            - task
            - fraction
          properties:
            task:
              enum:
                - flatten
                - collect
            fraction:
              type: number
        isPaused:
          type: boolean
          description: Whether it has pending work, but no lock holder and no job in this
            API process.
        workError:
          type: string
          description: Why this API process paused the work.
paths:
  /v1/openapi.json:
    get:
      summary: Get this OpenAPI document
      x-audience: admin
      responses:
        "200":
          description: An OpenAPI 3.1 document.
          content:
            application/json:
              schema:
                description: An OpenAPI 3.1 document.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/openapi.yaml:
    get:
      summary: Get this OpenAPI document
      x-audience: admin
      responses:
        "200":
          description: An OpenAPI 3.1 document.
          content:
            application/json:
              schema:
                description: An OpenAPI 3.1 document.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/session:
    get:
      summary: Get the session
      x-audience: signedOut
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Session"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    post:
      summary: Sign in with a key pair, a link's token or an OIDC response
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                token:
                  type: string
                accessKey:
                  type: string
                secretKey:
                  type: string
                oidc:
                  type: object
                  required:
                    - provider
                    - seed
                    - query
                  additionalProperties: false
                  properties:
                    provider:
                      type: string
                      pattern: ^[A-Za-z0-9][\w-]{0,31}$
                    seed:
                      type: string
                      pattern: ^[\w-]{32}$
                      description: The secret of one sign-in attempt.
                    query:
                      type: string
                      description: The query that the redirect URI received.
      x-audience: signedOut
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Session"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Sign out
      x-audience: user
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/session/oidc/{provider}:
    post:
      summary: Start to sign in through an OIDC provider
      parameters:
        - schema:
            type: string
            pattern: ^[A-Za-z0-9][\w-]{0,31}$
          in: path
          name: provider
          required: true
      x-audience: signedOut
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - url
                  - seed
                properties:
                  url:
                    type: string
                  seed:
                    type: string
                    pattern: ^[\w-]{32}$
                    description: The secret of one sign-in attempt.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/users:
    get:
      summary: List users
      x-operation: user.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  $ref: "#/components/schemas/User"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    post:
      summary: Create a user with one key pair
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - name
              additionalProperties: false
              properties:
                name:
                  type: string
                id:
                  type: string
                reuseId:
                  type: boolean
                  description: Allow the ID of a removed user, and inherit its buckets.
                tenant:
                  type: string
                displayName:
                  type: string
                email:
                  type: string
                role:
                  enum:
                    - user
                    - read-only
                    - admin
                    - provisioner
                  description: The role in the admin API and the dashboard. An S3 key always has
                    the role user.
                groups:
                  type: array
                  items:
                    type: string
                  description: Replaces the user's groups.
                isSuspended:
                  type: boolean
                bucketsMax:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                quota:
                  type: object
                  additionalProperties: false
                  description: Limits on a bucket, or on the total of a user's buckets. In a
                    request, 0 removes a limit and an omitted limit is
                    unchanged. A response has only the limits that apply.
                  properties:
                    bytesMax:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    objectsMax:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                rateLimit:
                  type: object
                  additionalProperties: false
                  description: Limits on each gateway. In a request, 0 removes a limit and an
                    omitted limit is unchanged.
                  properties:
                    requestsPerSecond:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    bytesPerSecond:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                accessKey:
                  type: string
                  description: Generated if omitted.
                secretKey:
                  type: string
                  description: Generated if omitted.
                policy:
                  type: string
                  description: An identity policy, as JSON text. It can only restrict access.
      x-operation: user.create
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - name
                  - id
                  - displayName
                  - email
                  - tenant
                  - role
                  - groups
                  - isSuspended
                  - keys
                  - apiKeys
                  - bucketsMax
                  - quota
                  - createdMs
                  - accessKey
                  - secretKey
                properties:
                  name:
                    type: string
                  id:
                    type: string
                    description: The owner ID shown in S3 responses.
                  displayName:
                    type: string
                  email:
                    type: string
                  tenant:
                    type: string
                  role:
                    enum:
                      - user
                      - read-only
                      - admin
                      - provisioner
                    description: The role in the admin API and the dashboard. An S3 key always has
                      the role user.
                  groups:
                    type: array
                    items:
                      type: string
                  oidc:
                    type: object
                    required:
                      - issuer
                      - subject
                    properties:
                      issuer:
                        type: string
                      subject:
                        type: string
                  isSuspended:
                    type: boolean
                  keys:
                    type: array
                    items:
                      type: object
                      required:
                        - accessKey
                        - createdMs
                      properties:
                        accessKey:
                          type: string
                        createdMs:
                          type: integer
                          description: Milliseconds since 1970-01-01 UTC.
                        policy:
                          type: string
                          description: An identity policy, as JSON text. It can only restrict access.
                        readsAllBuckets:
                          type: boolean
                  apiKeys:
                    type: array
                    items:
                      type: object
                      required:
                        - accessKey
                        - createdMs
                      properties:
                        accessKey:
                          type: string
                        createdMs:
                          type: integer
                          description: Milliseconds since 1970-01-01 UTC.
                        isRgwAdmin:
                          type: boolean
                  managedBy:
                    type: string
                  bucketsMax:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  quota:
                    type: object
                    additionalProperties: false
                    description: Limits on a bucket, or on the total of a user's buckets. In a
                      request, 0 removes a limit and an omitted limit is
                      unchanged. A response has only the limits that apply.
                    properties:
                      bytesMax:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      objectsMax:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                  rateLimit:
                    type: object
                    additionalProperties: false
                    description: Limits on each gateway. In a request, 0 removes a limit and an
                      omitted limit is unchanged.
                    properties:
                      requestsPerSecond:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      bytesPerSecond:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                  policy:
                    type: string
                    description: An identity policy, as JSON text. It can only restrict access.
                  createdMs:
                    type: integer
                    description: Milliseconds since 1970-01-01 UTC.
                  accessKey:
                    type: string
                  secretKey:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/users/{user}:
    get:
      summary: Get a user
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
      x-operation: user.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/User"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    patch:
      summary: Update a user
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                displayName:
                  type: string
                email:
                  type: string
                role:
                  enum:
                    - user
                    - read-only
                    - admin
                    - provisioner
                  description: The role in the admin API and the dashboard. An S3 key always has
                    the role user.
                groups:
                  type: array
                  items:
                    type: string
                  description: Replaces the user's groups.
                isSuspended:
                  type: boolean
                bucketsMax:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                quota:
                  type: object
                  additionalProperties: false
                  description: Limits on a bucket, or on the total of a user's buckets. In a
                    request, 0 removes a limit and an omitted limit is
                    unchanged. A response has only the limits that apply.
                  properties:
                    bytesMax:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    objectsMax:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                rateLimit:
                  type: object
                  additionalProperties: false
                  description: Limits on each gateway. In a request, 0 removes a limit and an
                    omitted limit is unchanged.
                  properties:
                    requestsPerSecond:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    bytesPerSecond:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
      x-operation: user.update
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/User"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Delete a user and its keys, but not its buckets
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
      x-operation: user.remove
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/users/{user}/keys:
    post:
      summary: Add a key pair to a user
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                accessKey:
                  type: string
                  description: Generated if omitted.
                secretKey:
                  type: string
                  description: Generated if omitted.
                policy:
                  type: string
                  description: An identity policy, as JSON text. It can only restrict access.
                scope:
                  type: object
                  required:
                    - bucket
                    - access
                  additionalProperties: false
                  description: Generates a policy that restricts the key to one bucket.
                  properties:
                    bucket:
                      type: string
                      pattern: ^[^/]{1,400}$
                      description: NAME, or TENANT:NAME for the bucket of a tenant.
                    access:
                      enum:
                        - read
                        - write
                      description: Write access includes read access.
                    prefix:
                      type: string
                      description: Covers only the keys that start with this literal text.
                readsAllBuckets:
                  type: boolean
                  description: The key can read every owner's buckets, and write nothing.
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
      x-operation: user.key.create
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - accessKey
                  - secretKey
                properties:
                  accessKey:
                    type: string
                  secretKey:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/users/{user}/keys/{accessKey}:
    delete:
      summary: Revoke an access key
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
        - schema:
            type: string
          in: path
          name: accessKey
          required: true
      x-operation: user.key.remove
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/users/{user}/compromised-keys:
    post:
      summary: Revoke a stolen key and its user's temporary URL keys, and list what to
        review
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - accessKey
              additionalProperties: false
              properties:
                accessKey:
                  type: string
                  maxLength: 128
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
      x-operation: user.compromised-key.revoke
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - review
                  - isComplete
                properties:
                  review:
                    type: array
                    items:
                      type: string
                  isComplete:
                    type: boolean
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/users/{user}/policy:
    put:
      summary: Set the policy of a user or an access key
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - policy
              additionalProperties: false
              properties:
                accessKey:
                  type: string
                policy:
                  type: string
                  description: An identity policy, as JSON text. It can only restrict access.
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
      x-operation: user.policy.set
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/User"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Remove the policy of a user or an access key
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
      x-operation: user.policy.remove
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/User"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/users/{user}/keys/{accessKey}/policy:
    put:
      summary: Set the policy of a user or an access key
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - policy
              additionalProperties: false
              properties:
                policy:
                  type: string
                  description: An identity policy, as JSON text. It can only restrict access.
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
        - schema:
            type: string
          in: path
          name: accessKey
          required: true
      x-operation: user.policy.set
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/User"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Remove the policy of a user or an access key
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
        - schema:
            type: string
          in: path
          name: accessKey
          required: true
      x-operation: user.policy.remove
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/User"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/users/{user}/api-keys:
    post:
      summary: Add a key pair that has the user's role in the admin API
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                isRgwAdmin:
                  type: boolean
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
      x-operation: user.api-key.create
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - accessKey
                  - secretKey
                properties:
                  accessKey:
                    type: string
                  secretKey:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/users/{user}/api-keys/{accessKey}:
    delete:
      summary: Revoke an API key
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
        - schema:
            type: string
          in: path
          name: accessKey
          required: true
      x-operation: user.api-key.remove
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/users/{user}/oidc:
    put:
      summary: Let a subject of an OIDC provider act as a user
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - provider
                - subject
              additionalProperties: false
              properties:
                provider:
                  type: string
                subject:
                  type: string
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
      x-operation: oidc.bind
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - roleArn
                properties:
                  roleArn:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Remove a user's OIDC identity, which ends its sessions and temporary
        credentials
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
      x-operation: oidc.unbind
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/User"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/oidc/providers:
    get:
      summary: List OIDC providers
      x-operation: oidc.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - name
                    - issuer
                    - audiences
                    - scopes
                    - groupsClaim
                    - groupPrefix
                    - adminGroups
                    - readOnlyGroups
                    - userGroups
                    - hasClientSecret
                    - hasCa
                    - hasStaticKeys
                    - redirectUris
                  properties:
                    name:
                      type: string
                      pattern: ^[A-Za-z0-9][\w-]{0,31}$
                    issuer:
                      type: string
                      pattern: ^[!-~]{1,512}$
                      description: Exactly as in the iss claim.
                    clientId:
                      type: string
                      minLength: 1
                      maxLength: 256
                      description: Enables sign-in to the dashboard.
                    audiences:
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 256
                      maxItems: 32
                      description: The audiences that AssumeRoleWithWebIdentity accepts.
                    scopes:
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 256
                      maxItems: 32
                      description: Requested in addition to openid, profile and email.
                    groupsClaim:
                      type: string
                      minLength: 1
                      maxLength: 256
                      description: "The claim that lists groups. Dots select a nested claim. Default:
                        groups."
                    groupPrefix:
                      type: string
                      pattern: ^(?:\w[\w./-]{0,31})?$
                      description: Put before the provider's group names, to keep them apart from
                        others.
                    adminGroups:
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 256
                      maxItems: 32
                      description: Values of the groups claim that give the role admin.
                    readOnlyGroups:
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 256
                      maxItems: 32
                      description: Values of the groups claim that give the role read-only.
                    userGroups:
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 256
                      maxItems: 32
                      description: Values of the groups claim that give the role user. * admits
                        everyone.
                    hasClientSecret:
                      type: boolean
                    hasCa:
                      type: boolean
                    hasStaticKeys:
                      type: boolean
                    redirectUris:
                      type: array
                      items:
                        type: string
                      description: Register these with the provider.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/oidc/providers/{name}:
    put:
      summary: Add an OIDC provider, or replace one and end its dashboard sessions
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - issuer
              additionalProperties: false
              properties:
                issuer:
                  type: string
                  pattern: ^[!-~]{1,512}$
                  description: Exactly as in the iss claim.
                clientId:
                  type: string
                  minLength: 1
                  maxLength: 256
                  description: Enables sign-in to the dashboard.
                audiences:
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 256
                  maxItems: 32
                  description: The audiences that AssumeRoleWithWebIdentity accepts.
                scopes:
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 256
                  maxItems: 32
                  description: Requested in addition to openid, profile and email.
                groupsClaim:
                  type: string
                  minLength: 1
                  maxLength: 256
                  description: "The claim that lists groups. Dots select a nested claim. Default:
                    groups."
                groupPrefix:
                  type: string
                  pattern: ^(?:\w[\w./-]{0,31})?$
                  description: Put before the provider's group names, to keep them apart from
                    others.
                adminGroups:
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 256
                  maxItems: 32
                  description: Values of the groups claim that give the role admin.
                readOnlyGroups:
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 256
                  maxItems: 32
                  description: Values of the groups claim that give the role read-only.
                userGroups:
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 256
                  maxItems: 32
                  description: Values of the groups claim that give the role user. * admits
                    everyone.
                clientSecret:
                  type: string
                  minLength: 1
                  maxLength: 4096
                ca:
                  type: string
                  minLength: 1
                  maxLength: 32768
                  description: PEM certificates to trust instead of the default CAs.
                jwks:
                  type: string
                  minLength: 1
                  maxLength: 32768
                  description: Public keys, as a JSON Web Key Set, to use instead of fetching
                    them.
                replace:
                  type: boolean
                  description: Replace all settings of an existing provider.
      parameters:
        - schema:
            type: string
            pattern: ^[A-Za-z0-9][\w-]{0,31}$
          in: path
          name: name
          required: true
      x-operation: oidc.put
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - name
                  - issuer
                  - audiences
                  - scopes
                  - groupsClaim
                  - groupPrefix
                  - adminGroups
                  - readOnlyGroups
                  - userGroups
                  - hasClientSecret
                  - hasCa
                  - hasStaticKeys
                  - redirectUris
                properties:
                  name:
                    type: string
                    pattern: ^[A-Za-z0-9][\w-]{0,31}$
                  issuer:
                    type: string
                    pattern: ^[!-~]{1,512}$
                    description: Exactly as in the iss claim.
                  clientId:
                    type: string
                    minLength: 1
                    maxLength: 256
                    description: Enables sign-in to the dashboard.
                  audiences:
                    type: array
                    items:
                      type: string
                      minLength: 1
                      maxLength: 256
                    maxItems: 32
                    description: The audiences that AssumeRoleWithWebIdentity accepts.
                  scopes:
                    type: array
                    items:
                      type: string
                      minLength: 1
                      maxLength: 256
                    maxItems: 32
                    description: Requested in addition to openid, profile and email.
                  groupsClaim:
                    type: string
                    minLength: 1
                    maxLength: 256
                    description: "The claim that lists groups. Dots select a nested claim. Default:
                      groups."
                  groupPrefix:
                    type: string
                    pattern: ^(?:\w[\w./-]{0,31})?$
                    description: Put before the provider's group names, to keep them apart from
                      others.
                  adminGroups:
                    type: array
                    items:
                      type: string
                      minLength: 1
                      maxLength: 256
                    maxItems: 32
                    description: Values of the groups claim that give the role admin.
                  readOnlyGroups:
                    type: array
                    items:
                      type: string
                      minLength: 1
                      maxLength: 256
                    maxItems: 32
                    description: Values of the groups claim that give the role read-only.
                  userGroups:
                    type: array
                    items:
                      type: string
                      minLength: 1
                      maxLength: 256
                    maxItems: 32
                    description: Values of the groups claim that give the role user. * admits
                      everyone.
                  hasClientSecret:
                    type: boolean
                  hasCa:
                    type: boolean
                  hasStaticKeys:
                    type: boolean
                  redirectUris:
                    type: array
                    items:
                      type: string
                    description: Register these with the provider.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Remove an OIDC provider and end its dashboard sessions, but keep its
        users
      parameters:
        - schema:
            type: string
          in: path
          name: name
          required: true
      x-operation: oidc.remove
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/reminders:
    get:
      summary: List the setup steps that remain
      x-operation: reminder.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - code
                    - text
                    - command
                  properties:
                    code:
                      type: string
                    text:
                      type: string
                    command:
                      type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/endpoint:
    get:
      summary: Get the name, address and certificate that clients use
      x-operation: endpoint.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/EndpointStatus"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    patch:
      summary: Set the endpoint, or change some of its fields
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                name:
                  type: string
                  maxLength: 189
                address:
                  type: string
                  maxLength: 300
                  description: The only floating address, as IP/PREFIX. An empty string removes
                    it.
                addresses:
                  type: array
                  items:
                    type: string
                    maxLength: 64
                  maxItems: 16
                port:
                  type: integer
                  minimum: 1
                  maximum: 65535
                  description: The port in the S3 URL.
                dashboardUrl:
                  type: string
                  maxLength: 300
                  description: The origin at which browsers open the dashboard. An empty string
                    removes it.
                proxies:
                  type: array
                  items:
                    type: string
                    maxLength: 64
                  maxItems: 32
                  description: Only the CLI can change these.
                cert:
                  type: string
                  maxLength: 24576
                  description: A PEM certificate chain. An empty string removes it.
                key:
                  type: string
                  maxLength: 24576
                  description: The PEM private key of cert.
      x-operation: endpoint.set
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/EndpointStatus"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Remove the endpoint, with its floating address and certificates
      x-operation: endpoint.remove
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/protection:
    get:
      summary: Show what has an off-site copy, and how old that is
      x-operation: protection.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - problems
                  - groups
                properties:
                  error:
                    type: string
                    description: Why the schedule could not be read.
                  schedule:
                    type: object
                    required:
                      - target
                      - intervalMs
                      - keepMs
                      - verifyMs
                      - excluded
                      - isKeySaved
                    properties:
                      target:
                        type: string
                        description: REMOTE/BUCKET[/PREFIX]
                      intervalMs:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      keepMs:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      verifyMs:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      excluded:
                        type: array
                        items:
                          type: string
                      isKeySaved:
                        type: boolean
                      included:
                        type: array
                        items:
                          type: string
                      coversAll:
                        type: boolean
                        description: Whether buckets and file systems are backed up.
                      isLocked:
                        type: boolean
                      bytes:
                        type: integer
                        description: The size of the covered data. Only in response to PUT.
                  running:
                    type: string
                  problems:
                    type: array
                    items:
                      type: string
                  risks:
                    type: array
                    items:
                      type: string
                  restore:
                    type: object
                    required:
                      - bytes
                    description: The approximate space that a restore of everything needs, before
                      replication.
                    properties:
                      bytes:
                        type: integer
                        description: The data in the newest backups. Clones share theirs.
                      capacityBytes:
                        type: integer
                        description: What this cluster can store.
                  groups:
                    type: array
                    items:
                      type: object
                      required:
                        - kind
                        - total
                        - atRisk
                        - items
                      properties:
                        kind:
                          enum:
                            - cluster
                            - bucket
                            - volume
                            - file system
                        total:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        atRisk:
                          type: integer
                          description: The items that lack a current copy, unless they are excluded.
                        items:
                          type: array
                          items:
                            type: object
                            required:
                              - name
                              - state
                              - detail
                            properties:
                              name:
                                type: string
                              state:
                                enum:
                                  - behind
                                  - unknown
                                  - unprotected
                                  - partial
                                  - pending
                                  - excluded
                                  - replicated
                                  - protected
                                  - replica
                              ageMs:
                                type: integer
                                description: The copy has every change older than this.
                              proofAgeMs:
                                type: integer
                                description: Since a restore test last passed.
                              detail:
                                type: string
                          description: The most urgent items.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/backups:
    get:
      summary: Show the schedule and the newest backups, without contacting the remote
      x-operation: backup.status.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - problems
                  - state
                  - volumes
                properties:
                  schedule:
                    type: object
                    required:
                      - target
                      - intervalMs
                      - keepMs
                      - verifyMs
                      - excluded
                      - isKeySaved
                    properties:
                      target:
                        type: string
                        description: REMOTE/BUCKET[/PREFIX]
                      intervalMs:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      keepMs:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      verifyMs:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      excluded:
                        type: array
                        items:
                          type: string
                      isKeySaved:
                        type: boolean
                      included:
                        type: array
                        items:
                          type: string
                      coversAll:
                        type: boolean
                        description: Whether buckets and file systems are backed up.
                      isLocked:
                        type: boolean
                      bytes:
                        type: integer
                        description: The size of the covered data. Only in response to PUT.
                  running:
                    type: string
                    description: What is being backed up now.
                  problems:
                    type: array
                    items:
                      type: string
                  risks:
                    type: array
                    items:
                      type: string
                    description: What an intruder could do.
                  state:
                    type: object
                    properties:
                      newestMs:
                        type: integer
                        description: Milliseconds since 1970-01-01 UTC.
                      provenMs:
                        type: integer
                        description: Milliseconds since 1970-01-01 UTC.
                      error:
                        type: string
                  volumes:
                    type: array
                    items:
                      type: object
                      required:
                        - name
                        - size
                        - isExcluded
                      properties:
                        name:
                          type: string
                        size:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        isExcluded:
                          type: boolean
                        newestMs:
                          type: integer
                          description: Milliseconds since 1970-01-01 UTC.
                        provenMs:
                          type: integer
                          description: Milliseconds since 1970-01-01 UTC.
                        error:
                          type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    put:
      summary: Schedule off-site backups, or change the given settings
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                target:
                  type: string
                  maxLength: 512
                  description: REMOTE/BUCKET[/PREFIX]
                intervalMs:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                keepMs:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                verifyMs:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                isNewKey:
                  type: boolean
                  description: Only in the CLI, which can reveal the new key.
                excluded:
                  type: array
                  items:
                    type: string
                  maxItems: 1000
                  description: s3://BUCKET, volume:NAME or fs:NAME
                included:
                  type: array
                  items:
                    type: string
                  maxItems: 1000
                  description: s3://BUCKET, volume:NAME or fs:NAME
                isLocked:
                  type: boolean
                  description: Use object lock, if the remote has it.
      x-operation: backup.enable
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - target
                  - intervalMs
                  - keepMs
                  - verifyMs
                  - excluded
                  - isKeySaved
                properties:
                  target:
                    type: string
                    description: REMOTE/BUCKET[/PREFIX]
                  intervalMs:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  keepMs:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  verifyMs:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  excluded:
                    type: array
                    items:
                      type: string
                  isKeySaved:
                    type: boolean
                  included:
                    type: array
                    items:
                      type: string
                  coversAll:
                    type: boolean
                    description: Whether buckets and file systems are backed up.
                  isLocked:
                    type: boolean
                  bytes:
                    type: integer
                    description: The size of the covered data. Only in response to PUT.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Stop off-site backups, but keep the key and the stored backups
      x-operation: backup.disable
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/kms/keys:
    get:
      summary: List master keys
      x-operation: kms.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  $ref: "#/components/schemas/MasterKey"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    post:
      summary: Create a master key
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - name
              additionalProperties: false
              properties:
                name:
                  type: string
                  description: NAME, or TENANT:NAME for the buckets of a tenant.
      x-operation: kms.create
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/MasterKey"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/kms/keys/{name}:
    patch:
      summary: Enable or disable a master key
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - isEnabled
              additionalProperties: false
              properties:
                isEnabled:
                  type: boolean
      parameters:
        - schema:
            type: string
          in: path
          name: name
          required: true
          description: NAME, or TENANT:NAME for the buckets of a tenant.
      x-operation: kms.update
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/MasterKey"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/kms/keys/{name}/versions:
    post:
      summary: Rotate a master key
      parameters:
        - schema:
            type: string
          in: path
          name: name
          required: true
          description: NAME, or TENANT:NAME for the buckets of a tenant.
      x-operation: kms.rotate
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/MasterKey"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/webhooks:
    get:
      summary: List webhooks
      x-operation: webhook.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - name
                    - arn
                    - origin
                    - owners
                    - hasToken
                    - isSigned
                    - hasCa
                    - pendingEvents
                    - isFull
                  properties:
                    name:
                      type: string
                    arn:
                      type: string
                    origin:
                      type: string
                      description: The URL without its path and query, which may be secret.
                    owners:
                      type: array
                      items:
                        type: string
                      description: "Bucket owners that may use it: ID, TENANT$* or *."
                    hasToken:
                      type: boolean
                    isSigned:
                      type: boolean
                    hasCa:
                      type: boolean
                    pendingEvents:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    oldestEventMs:
                      type: integer
                      description: Milliseconds since 1970-01-01 UTC.
                    lastError:
                      type: string
                    isFull:
                      type: boolean
                      description: Whether writes that would add an event are refused.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/webhooks/{name}:
    delete:
      summary: Remove a webhook and discard its undelivered events
      parameters:
        - schema:
            type: string
          in: path
          name: name
          required: true
      x-operation: webhook.remove
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/alerts:
    get:
      summary: List the destinations of alerts
      x-operation: alert.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - name
                    - kind
                    - target
                  properties:
                    name:
                      type: string
                    kind:
                      enum:
                        - mail
                        - slack
                        - ntfy
                        - webhook
                        - heartbeat
                    target:
                      type: string
                    lastError:
                      type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    post:
      summary: Send a test message to a destination, and add it
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - name
                - url
              additionalProperties: false
              properties:
                name:
                  type: string
                url:
                  type: string
                password:
                  type: string
                ca:
                  type: string
                replace:
                  type: boolean
      x-operation: alert.create
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - name
                  - kind
                  - target
                properties:
                  name:
                    type: string
                  kind:
                    enum:
                      - mail
                      - slack
                      - ntfy
                      - webhook
                      - heartbeat
                  target:
                    type: string
                  warning:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/alerts/{name}/test:
    post:
      summary: Send a test message to a destination
      parameters:
        - schema:
            type: string
          in: path
          name: name
          required: true
      x-operation: alert.test
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - name
                  - kind
                  - target
                properties:
                  name:
                    type: string
                  kind:
                    enum:
                      - mail
                      - slack
                      - ntfy
                      - webhook
                      - heartbeat
                  target:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/remotes:
    get:
      summary: List remotes
      x-operation: remote.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - name
                    - url
                    - region
                    - accessKey
                    - hasCa
                    - grants
                  properties:
                    name:
                      type: string
                    url:
                      type: string
                    region:
                      type: string
                    accessKey:
                      type: string
                    hasCa:
                      type: boolean
                    grants:
                      type: array
                      items:
                        type: object
                        required:
                          - type
                          - name
                          - buckets
                        additionalProperties: false
                        properties:
                          type:
                            enum:
                              - user
                              - group
                          name:
                            type: string
                            maxLength: 256
                          buckets:
                            type: string
                            description: A bucket on the remote, or a prefix followed by `*`.
                    bytesPerSecond:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    post:
      summary: Test a remote S3 server and store its credentials
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - name
                - url
                - accessKey
                - secretKey
              additionalProperties: false
              properties:
                name:
                  type: string
                url:
                  type: string
                accessKey:
                  type: string
                secretKey:
                  type: string
                region:
                  type: string
                ca:
                  type: string
                  description: PEM certificates. An empty string selects the default CAs.
                grants:
                  type: array
                  items:
                    type: object
                    required:
                      - type
                      - name
                      - buckets
                    additionalProperties: false
                    properties:
                      type:
                        enum:
                          - user
                          - group
                      name:
                        type: string
                        maxLength: 256
                      buckets:
                        type: string
                        description: A bucket on the remote, or a prefix followed by `*`.
                  maxItems: 100
                bytesPerSecond:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                  description: 0 for no limit.
      x-operation: remote.create
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - name
                  - url
                  - region
                  - accessKey
                  - hasCa
                  - grants
                properties:
                  name:
                    type: string
                  url:
                    type: string
                  region:
                    type: string
                  accessKey:
                    type: string
                  hasCa:
                    type: boolean
                  grants:
                    type: array
                    items:
                      type: object
                      required:
                        - type
                        - name
                        - buckets
                      additionalProperties: false
                      properties:
                        type:
                          enum:
                            - user
                            - group
                        name:
                          type: string
                          maxLength: 256
                        buckets:
                          type: string
                          description: A bucket on the remote, or a prefix followed by `*`.
                  bytesPerSecond:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/remotes/{name}:
    patch:
      summary: Change a remote
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                url:
                  type: string
                accessKey:
                  type: string
                secretKey:
                  type: string
                region:
                  type: string
                ca:
                  type: string
                  description: PEM certificates. An empty string selects the default CAs.
                grants:
                  type: array
                  items:
                    type: object
                    required:
                      - type
                      - name
                      - buckets
                    additionalProperties: false
                    properties:
                      type:
                        enum:
                          - user
                          - group
                      name:
                        type: string
                        maxLength: 256
                      buckets:
                        type: string
                        description: A bucket on the remote, or a prefix followed by `*`.
                  maxItems: 100
                bytesPerSecond:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                  description: 0 for no limit.
      parameters:
        - schema:
            type: string
          in: path
          name: name
          required: true
      x-operation: remote.update
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - name
                  - url
                  - region
                  - accessKey
                  - hasCa
                  - grants
                properties:
                  name:
                    type: string
                  url:
                    type: string
                  region:
                    type: string
                  accessKey:
                    type: string
                  hasCa:
                    type: boolean
                  grants:
                    type: array
                    items:
                      type: object
                      required:
                        - type
                        - name
                        - buckets
                      additionalProperties: false
                      properties:
                        type:
                          enum:
                            - user
                            - group
                        name:
                          type: string
                          maxLength: 256
                        buckets:
                          type: string
                          description: A bucket on the remote, or a prefix followed by `*`.
                  bytesPerSecond:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Remove a remote, but not the data on it
      parameters:
        - schema:
            type: string
          in: path
          name: name
          required: true
      x-operation: remote.remove
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/config/{who}/{name}:
    put:
      summary: Set a setting
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - text
              additionalProperties: false
              properties:
                text:
                  type: string
                  maxLength: 1024
      parameters:
        - schema:
            type: string
          in: path
          name: who
          required: true
          description: global, a daemon type (controller, osd, gateway, monitor, nfs) or a
            daemon (osd.3).
        - schema:
            type: string
          in: path
          name: name
          required: true
      x-operation: config.set
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Remove a setting
      parameters:
        - schema:
            type: string
          in: path
          name: who
          required: true
          description: global, a daemon type (controller, osd, gateway, monitor, nfs) or a
            daemon (osd.3).
        - schema:
            type: string
          in: path
          name: name
          required: true
      x-operation: config.remove
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/health/mutes/{code}:
    put:
      summary: Mute a health check
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                durationMs:
                  type: integer
                  minimum: 1
                  maximum: 1099511627776
                isSticky:
                  type: boolean
      parameters:
        - schema:
            type: string
            pattern: ^[A-Z_]{1,64}$
          in: path
          name: code
          required: true
      x-operation: health.mute
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Health"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Unmute a health check
      parameters:
        - schema:
            type: string
            pattern: ^[A-Z_]{1,64}$
          in: path
          name: code
          required: true
      x-operation: health.unmute
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Health"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/account:
    get:
      summary: Get your own user
      x-operation: account.get
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/User"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/account/keys:
    post:
      summary: Add a key pair to your own user
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                scope:
                  type: object
                  required:
                    - bucket
                    - access
                  additionalProperties: false
                  description: Generates a policy that restricts the key to one bucket.
                  properties:
                    bucket:
                      type: string
                      pattern: ^[^/]{1,400}$
                      description: NAME, or TENANT:NAME for the bucket of a tenant.
                    access:
                      enum:
                        - read
                        - write
                      description: Write access includes read access.
                    prefix:
                      type: string
                      description: Covers only the keys that start with this literal text.
                policy:
                  type: string
                  description: An identity policy, as JSON text. It can only restrict access.
      x-operation: account.key.create
      x-audience: user
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - accessKey
                  - secretKey
                properties:
                  accessKey:
                    type: string
                  secretKey:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/account/keys/{accessKey}:
    delete:
      summary: Revoke one of your own access keys
      parameters:
        - schema:
            type: string
          in: path
          name: accessKey
          required: true
      x-operation: account.key.remove
      x-audience: user
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/capacity:
    get:
      summary: Get the capacity of a pool for volumes or file systems
      parameters:
        - schema:
            type: string
          in: query
          name: pool
          required: false
          description: Defaults to the pool for volumes.
      x-operation: capacity.get
      x-audience: admin
      responses:
        "200":
          description: Usable bytes, within the pool's quota. Pools share their free space.
          content:
            application/json:
              schema:
                type: object
                required:
                  - totalBytes
                  - availableBytes
                description: Usable bytes, within the pool's quota. Pools share their free
                  space.
                properties:
                  totalBytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  availableBytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/disks:
    get:
      summary: List the OSDs' disks, with their state, device and serial number
      x-operation: disk.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - osd
                    - host
                    - role
                    - path
                    - state
                    - isSystemDisk
                    - drives
                  properties:
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    host:
                      type: string
                    role:
                      type: string
                      description: data or metadata.
                    path:
                      type: string
                    state:
                      type: string
                      description: ok, failing, failed, hung, read-only, unmounted, or unknown without
                        an agent.
                    smart:
                      type: string
                      description: passed, or the problem.
                    isSystemDisk:
                      type: boolean
                    isSlow:
                      type: boolean
                      description: Whether its OSD is marked slow.
                    drives:
                      type: array
                      items:
                        type: object
                        required:
                          - device
                          - model
                          - serial
                        properties:
                          device:
                            type: string
                          model:
                            type: string
                          serial:
                            type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/hosts:
    get:
      summary: List the hosts, their daemons and usage
      x-operation: host.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - name
                    - state
                    - addresses
                    - osds
                    - monitors
                    - servers
                    - failedDaemons
                    - upOsdCount
                    - dataBytes
                  description: A host, with all the fields of kelp host ls --json.
                  properties:
                    name:
                      type: string
                    state:
                      type: string
                    floatingAddress:
                      type: string
                    addresses:
                      type: array
                      items:
                        type: string
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                    monitors:
                      type: array
                      items:
                        type: object
                        properties: {}
                    servers:
                      type: array
                      items:
                        type: string
                    failedDaemons:
                      type: array
                      items:
                        type: string
                    upOsdCount:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    dataBytes:
                      type: number
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/hosts/{host}/drain:
    put:
      summary: Start moving all data off a host
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                reduceRedundancy:
                  type: boolean
      parameters:
        - schema:
            type: string
          in: path
          name: host
          required: true
      x-operation: host.drain
      x-audience: admin
      responses:
        "202":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - host
                  - osds
                properties:
                  host:
                    type: string
                  osds:
                    type: array
                    items:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Mark a host's OSDs in again
      parameters:
        - schema:
            type: string
          in: path
          name: host
          required: true
      x-operation: host.drain.cancel
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - epoch
                  - text
                properties:
                  epoch:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  text:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/hosts/{host}/maintenance:
    put:
      summary: Keep a host's OSDs in while they are down
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                force:
                  type: boolean
                confirm:
                  type: boolean
      parameters:
        - schema:
            type: string
          in: path
          name: host
          required: true
      x-operation: host.maintenance.enter
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - epoch
                  - text
                properties:
                  epoch:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  text:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: End the maintenance of a host
      parameters:
        - schema:
            type: string
          in: path
          name: host
          required: true
      x-operation: host.maintenance.exit
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - epoch
                  - text
                properties:
                  epoch:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  text:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/volumes:
    get:
      summary: List volumes
      parameters:
        - schema:
            type: string
            maxLength: 128
          in: query
          name: prefix
          required: false
        - schema:
            type: string
            maxLength: 128
          in: query
          name: after
          required: false
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - volumes
                properties:
                  volumes:
                    type: array
                    items:
                      $ref: "#/components/schemas/Volume"
                  next:
                    type: string
                    description: Pass as `after` to get the next page.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    post:
      summary: Create a volume
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - name
                - size
              additionalProperties: false
              properties:
                name:
                  type: string
                  minLength: 1
                  maxLength: 128
                size:
                  type: integer
                  minimum: 0
                  description: In bytes, a multiple of 512.
                pool:
                  type: string
                  description: An existing pool for the data.
                objectSize:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
      x-operation: volume.create
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/volumes/{volume}:
    get:
      summary: Get a volume
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - name
                  - size
                  - pool
                  - createdMs
                  - snapshotCount
                  - state
                  - attachedBy
                  - isPaused
                  - id
                  - objectSize
                  - isUnwritten
                  - isParentRemoved
                  - snapshots
                  - attachments
                  - grants
                  - initiators
                  - target
                  - urls
                properties:
                  name:
                    type: string
                  owner:
                    type: string
                    description: The user ID of its provisioner.
                  size:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  pool:
                    type: string
                  createdMs:
                    type: integer
                    description: Milliseconds since 1970-01-01 UTC.
                  parent:
                    type: string
                    description: The VOLUME or VOLUME@SNAPSHOT whose data it shares, even if
                      removed.
                  origin:
                    type: string
                    description: The source it was cloned from. Never changes.
                  snapshotCount:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  historyMs:
                    type: integer
                    description: The history period, unless it is off.
                  rateLimit:
                    type: object
                    properties:
                      requestsPerSecond:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      bytesPerSecond:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                  state:
                    enum:
                      - available
                      - attached
                      - importing
                      - removing
                  attachedBy:
                    type: array
                    items:
                      type: string
                    description: The processes that use it or its snapshots.
                  pendingWork:
                    type: object
                    required:
                      - task
                      - fraction
                    properties:
                      task:
                        enum:
                          - flatten
                          - collect
                      fraction:
                        type: number
                  isPaused:
                    type: boolean
                    description: Whether it has pending work, but no lock holder and no job in this
                      API process.
                  workError:
                    type: string
                    description: Why this API process paused the work.
                  id:
                    type: string
                  objectSize:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  isUnwritten:
                    type: boolean
                    description: It has no parent, and has never stored data.
                  isParentRemoved:
                    type: boolean
                  snapshots:
                    type: array
                    items:
                      type: object
                      required:
                        - name
                        - size
                        - createdMs
                        - clones
                      properties:
                        name:
                          type: string
                        size:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        createdMs:
                          type: integer
                          description: Milliseconds since 1970-01-01 UTC.
                        clones:
                          type: array
                          items:
                            type: string
                  attachments:
                    type: array
                    items:
                      type: object
                      required:
                        - label
                      properties:
                        label:
                          type: string
                        snapshot:
                          type: string
                  lockHolder:
                    type: object
                    required:
                      - label
                      - client
                    properties:
                      label:
                        type: string
                      client:
                        type: string
                  grants:
                    type: array
                    items:
                      type: object
                      required:
                        - client
                        - access
                      properties:
                        client:
                          type: string
                        access:
                          enum:
                            - read
                            - write
                  initiators:
                    type: array
                    items:
                      type: object
                      required:
                        - initiator
                        - access
                      properties:
                        initiator:
                          type: string
                        access:
                          enum:
                            - read
                            - write
                  target:
                    type: string
                    description: The name of the volume's iSCSI target.
                  activePortal:
                    type: string
                    description: The active iSCSI server.
                  urls:
                    type: array
                    items:
                      type: string
                    description: The volume's URL at each running block server.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    put:
      summary: Create or clone a volume, unless it exists with this owner, source and
        size
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                size:
                  type: integer
                  minimum: 0
                  description: In bytes. A clone has at least, and by default, its source's size.
                pool:
                  type: string
                  description: An existing pool for the data.
                source:
                  type: string
                  description: VOLUME or VOLUME@SNAPSHOT to clone.
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
      x-operation: volume.ensure
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    patch:
      summary: Resize a volume
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - size
              additionalProperties: false
              properties:
                size:
                  type: integer
                  minimum: 0
                  description: In bytes, a multiple of 512.
                allowShrink:
                  type: boolean
                  description: Allow a smaller size, which discards the data beyond it.
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
      x-operation: volume.resize
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Start removing a volume with its snapshots
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
      x-operation: volume.remove
      x-audience: admin
      responses:
        "202":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/volumes/{volume}/usage:
    get:
      summary: Measure the space that a volume and its snapshots use
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
      x-audience: admin
      responses:
        "200":
          description: Approximate, before replication, and without the data of the parent.
          content:
            application/json:
              schema:
                type: object
                required:
                  - totalBytes
                  - retainedBytes
                  - historyBytes
                  - removedAncestors
                  - views
                description: Approximate, before replication, and without the data of the
                  parent.
                properties:
                  totalBytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  retainedBytes:
                    type: integer
                    description: The part of the total that only clones need.
                  historyBytes:
                    type: integer
                    description: The part of the total that only history needs.
                  removedAncestors:
                    type: array
                    items:
                      type: object
                      required:
                        - name
                        - totalBytes
                      properties:
                        name:
                          type: string
                        totalBytes:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                    description: Removed volumes whose data is kept for this clone, and possibly for
                      others.
                  views:
                    type: array
                    items:
                      type: object
                      required:
                        - referencedBytes
                        - exclusiveBytes
                      properties:
                        snapshot:
                          type: string
                        referencedBytes:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        exclusiveBytes:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                    description: One entry per snapshot, followed by one for the volume itself.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/volumes/{volume}/rate-limit:
    patch:
      summary: Set a volume's rate limits; 0 removes one
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                requestsPerSecond:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                bytesPerSecond:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
      x-operation: volume.rate-limit
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/volumes/{volume}/clones:
    post:
      summary: Clone a volume or one of its snapshots
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - name
              additionalProperties: false
              properties:
                snapshot:
                  type: string
                  minLength: 1
                  maxLength: 128
                name:
                  type: string
                  minLength: 1
                  maxLength: 128
                pool:
                  type: string
                  description: An existing pool for the data.
                size:
                  type: integer
                  minimum: 0
                  description: In bytes. A clone has at least, and by default, its source's size.
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
      x-operation: volume.clone
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/volumes/{volume}/flatten:
    post:
      summary: Start copying the data that a clone shares with its parent
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
      x-operation: volume.flatten
      x-audience: admin
      responses:
        "202":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/volumes/{volume}/snapshots:
    post:
      summary: Take a snapshot
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - name
              additionalProperties: false
              properties:
                name:
                  type: string
                  minLength: 1
                  maxLength: 128
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
      x-operation: volume.snapshot.create
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/volumes/{volume}/snapshots/{snapshot}:
    put:
      summary: Take a snapshot, unless it exists
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: snapshot
          required: true
      x-operation: volume.snapshot.ensure
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Remove a snapshot
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: snapshot
          required: true
      x-operation: volume.snapshot.remove
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/volumes/{volume}/snapshots/{snapshot}/rollback:
    post:
      summary: Return a volume to a snapshot's data and size
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: snapshot
          required: true
      x-operation: volume.rollback
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/volumes/{volume}/snapshots/{snapshot}/clones:
    post:
      summary: Clone a volume or one of its snapshots
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - name
              additionalProperties: false
              properties:
                name:
                  type: string
                  minLength: 1
                  maxLength: 128
                pool:
                  type: string
                  description: An existing pool for the data.
                size:
                  type: integer
                  minimum: 0
                  description: In bytes. A clone has at least, and by default, its source's size.
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: snapshot
          required: true
      x-operation: volume.clone
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/volumes/{volume}/initiators/{initiator}:
    put:
      summary: Let an iSCSI initiator use a volume
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                access:
                  enum:
                    - read
                    - write
                  description: The default is write.
                isExclusive:
                  type: boolean
                  description: Fail if another initiator has access to the volume.
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
        - schema:
            type: string
          in: path
          name: initiator
          required: true
      x-operation: volume.initiator.grant
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - target
                  - portals
                  - lun
                  - wwid
                  - username
                  - secret
                properties:
                  target:
                    type: string
                  portals:
                    type: array
                    items:
                      type: string
                    description: Each server's host:port. Log in to them in order.
                  lun:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  wwid:
                    type: string
                    description: The device's identifier, as udev and multipath print it.
                  username:
                    type: string
                    description: For CHAP.
                  secret:
                    type: string
                    description: For CHAP.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Revoke an iSCSI initiator's access, and wait until it can no longer write
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
        - schema:
            type: string
          in: path
          name: initiator
          required: true
      x-operation: volume.initiator.revoke
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/volumes/{volume}/resume:
    post:
      summary: Continue a volume's pending work
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: volume
          required: true
      x-audience: admin
      responses:
        "202":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Volume"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/file-systems:
    get:
      summary: List file systems
      parameters:
        - schema:
            type: string
            maxLength: 128
          in: query
          name: prefix
          required: false
        - schema:
            type: string
            maxLength: 128
          in: query
          name: after
          required: false
      x-operation: fs.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - fileSystems
                properties:
                  fileSystems:
                    type: array
                    items:
                      $ref: "#/components/schemas/FileSystem"
                  next:
                    type: string
                    description: Pass as `after` to get the next page.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    post:
      summary: Create a file system
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - name
              additionalProperties: false
              properties:
                name:
                  type: string
                  minLength: 1
                  maxLength: 128
                group:
                  type: string
                  description: The group of NFS servers that exports the file system.
                clients:
                  type: array
                  items:
                    type: string
                  description: The IP addresses and CIDR ranges that have access.
                isReadOnly:
                  type: boolean
                squashesRoot:
                  type: boolean
                  description: Whether user and group 0 are treated as 65534.
                requiresPrivilegedPort:
                  type: boolean
                  description: Whether source ports must be below 1024.
                trustsLoopback:
                  type: boolean
                  description: Exempts connections over loopback from root squashing and the port
                    check.
                maxBytes:
                  type: integer
                  minimum: 0
                  description: 0 means no limit.
                maxFiles:
                  type: integer
                  minimum: 0
                  description: 0 means no limit.
                pool:
                  type: string
                root:
                  type: object
                  additionalProperties: false
                  description: The owner and mode of the root directory.
                  properties:
                    uid:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    gid:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    mode:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
      x-operation: fs.create
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/FileSystem"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/file-systems/{name}:
    get:
      summary: Get a file system
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: name
          required: true
      x-operation: fs.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/FileSystem"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    patch:
      summary: Change a file system
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                group:
                  type: string
                  description: The group of NFS servers that exports the file system.
                clients:
                  type: array
                  items:
                    type: string
                  description: The IP addresses and CIDR ranges that have access.
                isReadOnly:
                  type: boolean
                squashesRoot:
                  type: boolean
                  description: Whether user and group 0 are treated as 65534.
                requiresPrivilegedPort:
                  type: boolean
                  description: Whether source ports must be below 1024.
                trustsLoopback:
                  type: boolean
                  description: Exempts connections over loopback from root squashing and the port
                    check.
                maxBytes:
                  type: integer
                  minimum: 0
                  description: 0 means no limit.
                maxFiles:
                  type: integer
                  minimum: 0
                  description: 0 means no limit.
                pool:
                  type: string
                  description: Converts the data to an erasure-coded pool, or back to its
                    replicated pool.
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: name
          required: true
      x-operation: fs.update
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/FileSystem"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Start removing a file system with all its files and snapshots
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: name
          required: true
      x-operation: fs.remove
      x-audience: admin
      responses:
        "202":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/FileSystem"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/file-systems/{name}/grants/{host}:
    put:
      summary: Give a host access to a file system
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - addresses
              additionalProperties: false
              properties:
                addresses:
                  type: array
                  items:
                    type: string
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: name
          required: true
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: host
          required: true
      x-operation: fs.grant
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Revoke a host's grant, and wait until the servers apply the change
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: name
          required: true
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: host
          required: true
      x-operation: fs.revoke
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/nfs-clients:
    get:
      summary: List NFSv4 clients and their locks
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: query
          name: fileSystem
          required: false
      x-operation: fs.client.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - clients
                  - total
                  - problems
                properties:
                  clients:
                    type: array
                    items:
                      $ref: "#/components/schemas/NfsClient"
                  total:
                    type: integer
                    description: Includes the clients beyond the limit of a listing.
                  problems:
                    type: array
                    items:
                      type: string
                    description: One for each group whose clients are unknown.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/nfs-clients/{id}:
    delete:
      summary: Evict an NFSv4 client, which releases its locks and open files
      parameters:
        - schema:
            type: string
            maxLength: 128
          in: path
          name: id
          required: true
      x-operation: fs.client.evict
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/NfsClient"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/file-systems/{name}/snapshots:
    get:
      summary: List a file system's snapshots, oldest first
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: name
          required: true
      x-operation: fs.snapshot.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - name
                    - createdMs
                    - bytes
                    - files
                  properties:
                    name:
                      type: string
                    createdMs:
                      type: integer
                      description: Milliseconds since 1970-01-01 UTC.
                    bytes:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    files:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    post:
      summary: Take a snapshot of a file system
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - snapshot
              additionalProperties: false
              properties:
                snapshot:
                  type: string
                  minLength: 1
                  maxLength: 128
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: name
          required: true
      x-operation: fs.snapshot.create
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - name
                  - createdMs
                  - bytes
                  - files
                properties:
                  name:
                    type: string
                  createdMs:
                    type: integer
                    description: Milliseconds since 1970-01-01 UTC.
                  bytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  files:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/file-systems/{name}/snapshots/{snapshot}:
    delete:
      summary: Remove a snapshot of a file system
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: name
          required: true
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: snapshot
          required: true
      x-operation: fs.snapshot.remove
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/file-systems/{name}/snapshots/{snapshot}/clones:
    post:
      summary: Start copying a snapshot to a new file system, by default with the
        source's settings
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - clone
              additionalProperties: false
              properties:
                clone:
                  type: string
                  minLength: 1
                  maxLength: 128
                pool:
                  type: string
                group:
                  type: string
                  description: The group of NFS servers that exports the file system.
                clients:
                  type: array
                  items:
                    type: string
                  description: The IP addresses and CIDR ranges that have access.
                isReadOnly:
                  type: boolean
                squashesRoot:
                  type: boolean
                  description: Whether user and group 0 are treated as 65534.
                requiresPrivilegedPort:
                  type: boolean
                  description: Whether source ports must be below 1024.
                trustsLoopback:
                  type: boolean
                  description: Exempts connections over loopback from root squashing and the port
                    check.
                maxBytes:
                  type: integer
                  minimum: 0
                  description: 0 means no limit.
                maxFiles:
                  type: integer
                  minimum: 0
                  description: 0 means no limit.
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: name
          required: true
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: snapshot
          required: true
      x-operation: fs.snapshot.clone
      x-audience: admin
      responses:
        "201":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/FileSystem"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/file-systems/{name}/snapshots/{snapshot}/files:
    get:
      summary: List a directory of a snapshot, in no particular order
      parameters:
        - schema:
            type: string
            maxLength: 16384
          in: query
          name: path
          required: true
          description: Write any byte as `\xNN`.
        - schema:
            type: string
            pattern: ^[0-9]{1,16}$
          in: query
          name: after
          required: false
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: name
          required: true
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: snapshot
          required: true
      x-operation: fs.file.browse
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - files
                properties:
                  files:
                    type: array
                    items:
                      type: object
                      required:
                        - name
                        - type
                      properties:
                        name:
                          type: string
                          description: Backslashes and unprintable bytes are written as `\xNN`.
                        type:
                          type: string
                          description: file, directory, symlink, a special type, or damaged.
                        bytes:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        modifiedMs:
                          type: integer
                  next:
                    type: string
                    description: Pass as `after` to get the next page.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/file-systems/{name}/snapshots/{snapshot}/tickets:
    post:
      summary: Get the ticket with which this session's browser can download a file
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - path
              additionalProperties: false
              properties:
                path:
                  type: string
                  maxLength: 16384
                  description: Write any byte as `\xNN`.
      parameters:
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: name
          required: true
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: snapshot
          required: true
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - ticket
                properties:
                  ticket:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/file-systems/{name}/snapshots/{snapshot}/content:
    get:
      summary: Download a file from a snapshot
      parameters:
        - schema:
            type: string
            maxLength: 16384
          in: query
          name: path
          required: true
          description: Write any byte as `\xNN`.
        - schema:
            type: string
          in: query
          name: ticket
          required: false
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: name
          required: true
        - schema:
            type: string
            minLength: 1
            maxLength: 128
          in: path
          name: snapshot
          required: true
      x-operation: fs.file.read
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: string
                contentMediaType: application/octet-stream
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/backups/kept:
    get:
      summary: List the backups that the remote has of one bucket, volume or file system
      parameters:
        - schema:
            type: string
          in: query
          name: target
          required: true
          description: s3://BUCKET, volume:NAME or fs:NAME
      x-operation: backup.kept.list
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - backups
                  - problems
                properties:
                  backups:
                    type: array
                    items:
                      type: object
                      required:
                        - id
                        - createdMs
                        - size
                        - isPinned
                        - followsLoss
                      properties:
                        id:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        createdMs:
                          type: integer
                          description: Milliseconds since 1970-01-01 UTC.
                        size:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        isPinned:
                          type: boolean
                          description: It is the last backup before a loss.
                        followsLoss:
                          type: boolean
                        doubt:
                          enum:
                            - unverified
                            - suspect
                        command:
                          type: string
                          description: Restores a copy under a new name.
                    description: Newest first.
                  problems:
                    type: array
                    items:
                      type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/history:
    get:
      summary: List what keeps history, including removed buckets, volumes and file
        systems
      parameters:
        - schema:
            enum:
              - bucket
              - volume
              - fs
          in: query
          name: kind
          required: false
        - schema:
            type: string
          in: query
          name: name
          required: false
      x-operation: history.list
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - target
                    - periodMs
                  properties:
                    target:
                      type: string
                    periodMs:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    sinceMs:
                      type: integer
                      description: Milliseconds since 1970-01-01 UTC.
                    removedAtMs:
                      type: integer
                      description: Milliseconds since 1970-01-01 UTC.
                    bytes:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    budgetBytes:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    intervalMs:
                      type: integer
                      description: The current time between snapshots.
                    problem:
                      type: string
                      description: Why `sinceMs` or `bytes` is unknown.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    put:
      summary: Turn history on, extend it, or raise its budget
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - target
              additionalProperties: false
              properties:
                target:
                  type: string
                  maxLength: 16384
                  description: s3://BUCKET[/KEY], volume:NAME or fs:NAME[/PATH]
                periodMs:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                budgetBytes:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
      x-operation: history.set
      x-audience: admin
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/history/usage:
    get:
      summary: Get the last measured size of the history of all volumes and file systems
      x-operation: history.usage.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - bytes
                  - isComplete
                properties:
                  bytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  isComplete:
                    type: boolean
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/history/entries:
    get:
      summary: List a folder of a bucket or a file system as it was at an earlier time
      parameters:
        - schema:
            type: string
            maxLength: 16384
          in: query
          name: target
          required: true
          description: s3://BUCKET[/KEY], volume:NAME or fs:NAME[/PATH]
        - schema:
            type: string
            pattern: ^[0-9]{1,15}$
          in: query
          name: atMs
          required: true
        - schema:
            type: string
          in: query
          name: after
          required: false
      x-operation: history.browse
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - entries
                properties:
                  entries:
                    type: array
                    items:
                      type: object
                      required:
                        - key
                      properties:
                        key:
                          type: string
                        size:
                          type: integer
                          description: Omitted for a folder.
                        change:
                          enum:
                            - changed
                            - deleted
                          description: Since that time.
                  next:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/history/timeline:
    get:
      summary: List the times to which a path can be restored
      parameters:
        - schema:
            type: string
            maxLength: 16384
          in: query
          name: target
          required: true
          description: s3://BUCKET[/KEY], volume:NAME or fs:NAME[/PATH]
      x-operation: history.timeline
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - points
                  - isComplete
                properties:
                  points:
                    type: array
                    items:
                      type: object
                      required:
                        - atMs
                      properties:
                        atMs:
                          type: integer
                          description: Milliseconds since 1970-01-01 UTC.
                        size:
                          type: integer
                          description: In a snapshot. Omitted if the path did not exist.
                        undoes:
                          type: object
                          required:
                            - firstKey
                            - keyCount
                            - lastMs
                          description: The overwrites and deletions in a bucket that began just after
                            `atMs`.
                          properties:
                            firstKey:
                              type: string
                            keyCount:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            lastMs:
                              type: integer
                              description: Milliseconds since 1970-01-01 UTC.
                    description: Newest first.
                  isComplete:
                    type: boolean
                    description: False if the path has too many changes to list.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/restores:
    get:
      summary: List your running restores, or as an admin those of all users
      x-operation: history.restore.list
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - id
                    - userId
                    - target
                    - destination
                    - deletesNewer
                    - isDryRun
                    - startedMs
                  properties:
                    id:
                      type: string
                    userId:
                      type: string
                    accessKey:
                      type: string
                      description: The key that has started it, if any.
                    target:
                      type: string
                      description: Without its path, as is `destination`.
                    destination:
                      type: string
                    deletesNewer:
                      type: boolean
                    isDryRun:
                      type: boolean
                    startedMs:
                      type: integer
                      description: Milliseconds since 1970-01-01 UTC.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    post:
      summary: Start or preview a restore
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - target
              additionalProperties: false
              properties:
                target:
                  type: string
                  maxLength: 16384
                  description: s3://BUCKET[/KEY], volume:NAME or fs:NAME[/PATH]
                atMs:
                  type: integer
                  description: Milliseconds since 1970-01-01 UTC.
                  minimum: 0
                  maximum: 253402300799999
                versionId:
                  type: string
                  maxLength: 128
                to:
                  type: string
                  maxLength: 16384
                  description: s3://BUCKET[/KEY], volume:NAME or fs:NAME[/PATH]
                deletesNewer:
                  type: boolean
                isDryRun:
                  type: boolean
                confirm:
                  type: boolean
                  description: Accepts the warnings of the dry run.
                shownWarnings:
                  type: string
                  maxLength: 32768
                  description: The warnings that were accepted. `confirm` then covers no other new
                    owner.
                fromBackup:
                  type: boolean
                  description: Only in the CLI.
      x-operation: history.restore
      x-audience: user
      responses:
        "202":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - id
                  - fraction
                properties:
                  id:
                    type: string
                  fraction:
                    type: number
                  report:
                    type: object
                    required:
                      - restored
                      - deleted
                      - unchanged
                      - failed
                      - bytes
                      - destination
                      - usedMs
                      - items
                      - notes
                      - warnings
                    properties:
                      restored:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      deleted:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      unchanged:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      failed:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      bytes:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      destination:
                        type: string
                      usedMs:
                        type: integer
                        description: Milliseconds since 1970-01-01 UTC.
                      undoMs:
                        type: integer
                        description: Milliseconds since 1970-01-01 UTC.
                      items:
                        type: array
                        items:
                          type: object
                          required:
                            - path
                            - outcome
                            - bytes
                          properties:
                            path:
                              type: string
                            outcome:
                              enum:
                                - restored
                                - deleted
                                - unchanged
                                - failed
                            problem:
                              type: string
                            bytes:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                        description: A sample.
                      notes:
                        type: array
                        items:
                          type: string
                      warnings:
                        type: array
                        items:
                          type: string
                        description: If there are any, the restore needs `confirm`.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/restores/{id}:
    get:
      summary: Wait a second for your restore, and get its progress, report or error
      parameters:
        - schema:
            type: string
          in: path
          name: id
          required: true
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - id
                  - fraction
                properties:
                  id:
                    type: string
                  fraction:
                    type: number
                  report:
                    type: object
                    required:
                      - restored
                      - deleted
                      - unchanged
                      - failed
                      - bytes
                      - destination
                      - usedMs
                      - items
                      - notes
                      - warnings
                    properties:
                      restored:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      deleted:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      unchanged:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      failed:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      bytes:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      destination:
                        type: string
                      usedMs:
                        type: integer
                        description: Milliseconds since 1970-01-01 UTC.
                      undoMs:
                        type: integer
                        description: Milliseconds since 1970-01-01 UTC.
                      items:
                        type: array
                        items:
                          type: object
                          required:
                            - path
                            - outcome
                            - bytes
                          properties:
                            path:
                              type: string
                            outcome:
                              enum:
                                - restored
                                - deleted
                                - unchanged
                                - failed
                            problem:
                              type: string
                            bytes:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                        description: A sample.
                      notes:
                        type: array
                        items:
                          type: string
                      warnings:
                        type: array
                        items:
                          type: string
                        description: If there are any, the restore needs `confirm`.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Stop a running restore, without undoing its changes
      parameters:
        - schema:
            type: string
            maxLength: 64
          in: path
          name: id
          required: true
      x-operation: history.restore.cancel
      x-audience: user
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/space:
    get:
      summary: Get the parts of the disk usage, and the largest buckets, volumes and
        file systems
      x-operation: space.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - totalBytes
                  - usedBytes
                  - diskBytes
                  - silentOsds
                  - parts
                  - subjects
                  - historyBytes
                  - isHistoryPartial
                  - rawUsedBytes
                  - pools
                properties:
                  totalBytes:
                    type: number
                  usedBytes:
                    type: number
                  diskBytes:
                    type: integer
                    description: The disk usage of the OSDs, and the sum of `parts`.
                  silentOsds:
                    type: integer
                    description: OSDs that `diskBytes` lacks, for want of a report.
                  parts:
                    type: array
                    items:
                      type: object
                      required:
                        - name
                      properties:
                        name:
                          enum:
                            - buckets
                            - volumes
                            - fileSystems
                            - history
                            - uploads
                            - garbage
                            - indexes
                            - otherPools
                            - redundancy
                            - compaction
                            - journals
                            - ballast
                            - unattributed
                        bytes:
                          type: integer
                          description: Omitted if it is unknown.
                        isEstimate:
                          type: boolean
                  subjects:
                    type: object
                    required:
                      - entries
                      - total
                      - isComplete
                    properties:
                      entries:
                        type: array
                        items:
                          type: object
                          required:
                            - target
                          properties:
                            target:
                              type: string
                            isRemoved:
                              type: boolean
                            liveBytes:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            versionBytes:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            snapshotBytes:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            historyBytes:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            uploadBytes:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            totalBytes:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            isEstimate:
                              type: boolean
                        description: The largest entries, in descending order.
                      total:
                        type: object
                        description: Without redundancy. A size is omitted if it is unknown.
                        properties:
                          liveBytes:
                            type: integer
                            minimum: 0
                            maximum: 9007199254740991
                          versionBytes:
                            type: integer
                            minimum: 0
                            maximum: 9007199254740991
                          snapshotBytes:
                            type: integer
                            minimum: 0
                            maximum: 9007199254740991
                          historyBytes:
                            type: integer
                            minimum: 0
                            maximum: 9007199254740991
                          uploadBytes:
                            type: integer
                            minimum: 0
                            maximum: 9007199254740991
                          totalBytes:
                            type: integer
                            minimum: 0
                            maximum: 9007199254740991
                          isEstimate:
                            type: boolean
                      isComplete:
                        type: boolean
                        description: False if even the total lacks some entries.
                  storedBytes:
                    type: integer
                    description: Without history and garbage.
                  historyBytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  isHistoryPartial:
                    type: boolean
                    description: "`historyBytes` is only a lower bound."
                  rawUsedBytes:
                    type: integer
                    description: "`diskBytes` without the ballast."
                  pendingGcBytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  pendingCompactionBytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  pools:
                    type: array
                    items:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        name:
                          type: string
                        erasure:
                          type: object
                          properties:
                            k:
                              type: integer
                              minimum: 0
                              maximum: 4294967295
                            m:
                              type: integer
                              minimum: 0
                              maximum: 4294967295
                          required:
                            - k
                            - m
                          additionalProperties: false
                        pgNum:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                        objects:
                          type: number
                        storedBytes:
                          type: number
                        usedBytes:
                          type: number
                        maxAvailBytes:
                          type: number
                        usedRatio:
                          type: number
                        quotaBytes:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        quotaObjects:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        quotaRatio:
                          type: number
                        degraded:
                          type: number
                        misplaced:
                          type: number
                        unfound:
                          type: number
                        advice:
                          type: object
                          properties:
                            pgNum:
                              type: integer
                              minimum: 0
                              maximum: 4294967295
                            isFarOff:
                              type: boolean
                          required:
                            - pgNum
                            - isFarOff
                          additionalProperties: false
                      required:
                        - pool
                        - name
                        - pgNum
                        - objects
                        - storedBytes
                        - usedBytes
                        - usedRatio
                        - quotaBytes
                        - quotaObjects
                        - degraded
                        - misplaced
                        - unfound
                      additionalProperties: false
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/space/survey:
    get:
      summary: Get the disks and the layouts of the stored data, from which a plan is
        computed
      x-operation: space.survey.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - inventory
                  - stored
                  - outNames
                  - monitorCount
                  - nearfullRatio
                  - caveats
                  - exceptions
                properties:
                  inventory:
                    type: array
                    items:
                      type: object
                      required:
                        - name
                        - disks
                      properties:
                        name:
                          type: string
                        disks:
                          type: array
                          items:
                            type: object
                            required:
                              - name
                              - bytes
                            properties:
                              name:
                                type: string
                              bytes:
                                type: integer
                                minimum: 0
                                maximum: 9007199254740991
                  stored:
                    type: array
                    items:
                      type: object
                      required:
                        - bytes
                        - layout
                        - isConvertible
                        - hasMetadata
                        - isPinned
                      properties:
                        bytes:
                          type: number
                        layout:
                          type: object
                          required:
                            - k
                            - m
                            - perHost
                            - minSize
                          properties:
                            k:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            m:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            perHost:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            minSize:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                        isConvertible:
                          type: boolean
                        hasMetadata:
                          type: boolean
                        isPinned:
                          type: boolean
                    description: "One entry for each pool: that of the applied plan, and then the
                      largest first. For replicas, `k` is 1."
                  outNames:
                    type: array
                    items:
                      type: string
                    description: The hosts and OSDs that the inventory omits, because they are out.
                  monitorCount:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  nearfullRatio:
                    type: number
                  caveats:
                    type: array
                    items:
                      type: string
                    description: Where the cluster differs from what a plan assumes.
                  exceptions:
                    type: array
                    items:
                      type: string
                    description: The data that applying a plan leaves where it is.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/plan:
    get:
      summary: Get the progress of the plan that is being applied, if there is one
      x-operation: plan.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                properties:
                  conversion:
                    type: object
                    required:
                      - layout
                      - isPaused
                      - fraction
                    properties:
                      layout:
                        type: string
                      isPaused:
                        type: boolean
                      fraction:
                        type: number
                      note:
                        type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    post:
      summary: Convert all objects and files to a layout, or resume a paused conversion
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                layout:
                  type: string
                  maxLength: 16
                  description: K+M or replicas. Defaults to that of a paused plan, or else the
                    recommended one.
                remove:
                  type: array
                  items:
                    type: string
                  maxItems: 1000
                  description: The hosts and OSDs without which the layout must fit.
      x-operation: plan.apply
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                properties:
                  conversion:
                    type: object
                    required:
                      - layout
                      - isPaused
                      - fraction
                    properties:
                      layout:
                        type: string
                      isPaused:
                        type: boolean
                      fraction:
                        type: number
                      note:
                        type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/plan/pause:
    post:
      summary: Pause the conversion. New data still gets the plan's layout.
      x-operation: plan.pause
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                properties:
                  conversion:
                    type: object
                    required:
                      - layout
                      - isPaused
                      - fraction
                    properties:
                      layout:
                        type: string
                      isPaused:
                        type: boolean
                      fraction:
                        type: number
                      note:
                        type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/space/scan:
    get:
      summary: Find what uses the space of a bucket, a file system, a folder or the
        cluster
      description: Sends `progress` events with a `fraction`, and then a `result` (as
        `subjects` in /v1/space) or an `error`. Disconnect to cancel the scan.
      parameters:
        - schema:
            type: string
            maxLength: 16384
          in: query
          name: target
          required: false
          description: s3://BUCKET[/PREFIX] or fs:NAME[/PATH]
      x-operation: space.scan
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            text/event-stream:
              schema:
                type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/load/top:
    get:
      summary: Get the bottleneck and the busiest consumers, now or in one hour of the
        last day
      parameters:
        - schema:
            type: string
            pattern: ^[0-9]{1,15}$
          in: query
          name: at
          required: false
          description: Milliseconds since 1970-01-01 UTC.
      x-operation: load.top.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - fromMs
                  - untilMs
                  - seconds
                  - findings
                  - protocols
                  - consumers
                properties:
                  fromMs:
                    type: integer
                    description: Milliseconds since 1970-01-01 UTC.
                  untilMs:
                    type: integer
                    description: Milliseconds since 1970-01-01 UTC.
                  seconds:
                    type: integer
                    description: The part of the period that was recorded.
                  findings:
                    type: array
                    items:
                      type: object
                      required:
                        - id
                        - text
                        - fromMs
                        - seconds
                      properties:
                        id:
                          type: string
                        text:
                          type: string
                        advice:
                          type: string
                        fromMs:
                          type: integer
                          description: Milliseconds since 1970-01-01 UTC.
                        seconds:
                          type: integer
                    description: The bottlenecks and busiest consumers of the period, longest first.
                  protocols:
                    type: array
                    items:
                      type: object
                      required:
                        - name
                        - requestsPerSecond
                        - bytesPerSecond
                        - errorsPerSecond
                      properties:
                        name:
                          enum:
                            - s3
                            - swift
                            - nbd
                            - iscsi
                            - nfs
                        requestsPerSecond:
                          type: number
                        bytesPerSecond:
                          type: number
                        errorsPerSecond:
                          type: number
                        p50Ms:
                          type: number
                        p99Ms:
                          type: number
                  consumers:
                    type: array
                    items:
                      type: object
                      required:
                        - kind
                        - name
                        - requestsPerSecond
                        - bytesPerSecond
                        - share
                      properties:
                        kind:
                          enum:
                            - user
                            - client
                            - bucket
                            - volume
                            - fs
                            - background
                        name:
                          type: string
                        requestsPerSecond:
                          type: number
                        bytesPerSecond:
                          type: number
                        share:
                          type: number
                    description: The busiest of each kind.
                  problem:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/load/charts:
    get:
      summary: Get the charts of the cluster, or of one host and its disks
      parameters:
        - schema:
            enum:
              - hour
              - day
              - month
              - year
          in: query
          name: range
          required: true
        - schema:
            enum:
              - cluster
              - host
          in: query
          name: of
          required: false
        - schema:
            type: string
          in: query
          name: host
          required: false
          description: Defaults to the first of `hosts`.
      x-operation: load.charts.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - fromMs
                  - untilMs
                  - stepMs
                  - series
                  - marks
                  - hosts
                properties:
                  fromMs:
                    type: integer
                    description: Milliseconds since 1970-01-01 UTC.
                  untilMs:
                    type: integer
                    description: Milliseconds since 1970-01-01 UTC.
                  stepMs:
                    type: integer
                  series:
                    type: array
                    items:
                      type: object
                      required:
                        - metric
                        - subject
                        - values
                      properties:
                        metric:
                          type: string
                          description: For example, p99Ms or cpu.
                        subject:
                          type: string
                          description: A protocol or an OSD, or empty.
                        values:
                          type: array
                          items:
                            type:
                              - number
                              - "null"
                          description: One for each step. Null is a gap.
                  marks:
                    type: array
                    items:
                      type: object
                      required:
                        - kind
                        - text
                        - fromMs
                        - untilMs
                      properties:
                        kind:
                          enum:
                            - incident
                            - rebuild
                            - backup
                            - bottleneck
                        text:
                          type: string
                        fromMs:
                          type: integer
                          description: Milliseconds since 1970-01-01 UTC.
                        untilMs:
                          type: integer
                          description: Milliseconds since 1970-01-01 UTC.
                  hosts:
                    type: array
                    items:
                      type: string
                  problem:
                    type: string
                    description: Why earlier values may be missing.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/diagnosis:
    get:
      summary: Check clocks, ports, limits, disks, certificates and backups
      x-operation: diagnosis.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - checks
                properties:
                  checks:
                    type: array
                    items:
                      type: object
                      required:
                        - name
                        - status
                        - summary
                        - findings
                      properties:
                        name:
                          type: string
                        status:
                          enum:
                            - ok
                            - problem
                            - incomplete
                        summary:
                          type: string
                        findings:
                          type: array
                          items:
                            type: object
                            required:
                              - code
                              - level
                              - subject
                              - text
                              - fix
                            properties:
                              code:
                                type: string
                              level:
                                enum:
                                  - problem
                                  - unchecked
                                  - note
                              subject:
                                type: string
                                description: A host, a daemon, a DNS name or "cluster".
                              text:
                                type: string
                              fix:
                                type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/buckets:
    get:
      summary: List all buckets, or those that a user owns or has a grant on
      parameters:
        - schema:
            type: string
          in: query
          name: user
          required: false
          description: Ignored for ordinary users, who get their own list.
        - schema:
            type: string
            maxLength: 400
          in: query
          name: after
          required: false
          description: The `next` value of the previous page.
      x-operation: bucket.list
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - buckets
                properties:
                  buckets:
                    type: array
                    items:
                      type: object
                      required:
                        - tenant
                        - name
                        - owner
                        - createdMs
                      properties:
                        tenant:
                          type: string
                        name:
                          type: string
                        owner:
                          type: string
                        createdMs:
                          type: integer
                          description: Milliseconds since 1970-01-01 UTC.
                  next:
                    type: string
                    description: Pass as `after` to get the next page.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/buckets/{bucket}:
    get:
      summary: Get a bucket with its usage, grants and settings
      parameters:
        - schema:
            type: string
            pattern: ^[^/]{1,400}$
          in: path
          name: bucket
          required: true
          description: NAME, or TENANT:NAME for the bucket of a tenant.
      x-operation: bucket.get
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Bucket"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    patch:
      summary: Set a bucket's versioning, quota, default class, CORS rules or tags
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                isVersioned:
                  type: boolean
                quota:
                  type: object
                  additionalProperties: false
                  description: Limits on a bucket, or on the total of a user's buckets. In a
                    request, 0 removes a limit and an omitted limit is
                    unchanged. A response has only the limits that apply.
                  properties:
                    bytesMax:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    objectsMax:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                cors:
                  type: array
                  items:
                    type: object
                    required:
                      - origins
                      - methods
                      - headers
                      - exposedHeaders
                    additionalProperties: false
                    properties:
                      id:
                        type: string
                      origins:
                        type: array
                        items:
                          type: string
                          minLength: 1
                      methods:
                        type: array
                        items:
                          enum:
                            - GET
                            - PUT
                            - HEAD
                            - POST
                            - DELETE
                      headers:
                        type: array
                        items:
                          type: string
                      exposedHeaders:
                        type: array
                        items:
                          type: string
                      maxAgeSeconds:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                tags:
                  type: array
                  items:
                    type: object
                    required:
                      - key
                      - value
                    additionalProperties: false
                    properties:
                      key:
                        type: string
                      value:
                        type: string
                storageClass:
                  type: string
      parameters:
        - schema:
            type: string
            pattern: ^[^/]{1,400}$
          in: path
          name: bucket
          required: true
          description: NAME, or TENANT:NAME for the bucket of a tenant.
      x-operation: bucket.update
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Bucket"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/buckets/{bucket}/conversion:
    post:
      summary: Start moving a bucket's objects to a storage class
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                storageClass:
                  type: string
                  description: Also becomes the default class. If omitted, each object moves to
                    the present pool of its own class.
      parameters:
        - schema:
            type: string
            pattern: ^[^/]{1,400}$
          in: path
          name: bucket
          required: true
          description: NAME, or TENANT:NAME for the bucket of a tenant.
      x-operation: bucket.conversion.start
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Bucket"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Stop converting a bucket, and leave its objects where they are
      parameters:
        - schema:
            type: string
            pattern: ^[^/]{1,400}$
          in: path
          name: bucket
          required: true
          description: NAME, or TENANT:NAME for the bucket of a tenant.
      x-operation: bucket.conversion.cancel
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Bucket"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/buckets/{bucket}/replication:
    get:
      summary: Get a bucket's role, target and backlog
      parameters:
        - schema:
            type: string
            pattern: ^[^/]{1,400}$
          in: path
          name: bucket
          required: true
          description: NAME, or TENANT:NAME for the bucket of a tenant.
      x-operation: bucket.replication.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Replication"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    put:
      summary: Prepare a bucket on a remote, and replicate to it
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - target
              additionalProperties: false
              properties:
                target:
                  type: string
                  maxLength: 400
                  description: REMOTE/BUCKET
                prefix:
                  type: string
                copiesDeleteMarkers:
                  type: boolean
      parameters:
        - schema:
            type: string
            pattern: ^[^/]{1,400}$
          in: path
          name: bucket
          required: true
          description: NAME, or TENANT:NAME for the bucket of a tenant.
      x-operation: bucket.replication.start
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Replication"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    delete:
      summary: Stop replicating a bucket, and keep its copy
      parameters:
        - schema:
            type: string
            pattern: ^[^/]{1,400}$
          in: path
          name: bucket
          required: true
          description: NAME, or TENANT:NAME for the bucket of a tenant.
      x-operation: bucket.replication.stop
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Replication"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/buckets/{bucket}/failover:
    post:
      summary: Make a replica writable, and refuse further changes from its source
      parameters:
        - schema:
            type: string
            pattern: ^[^/]{1,400}$
          in: path
          name: bucket
          required: true
          description: NAME, or TENANT:NAME for the bucket of a tenant.
      x-operation: bucket.failover
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Replication"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/buckets/{bucket}/grants:
    post:
      summary: Share a bucket or a prefix with a user or a group
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - type
                - name
                - access
              additionalProperties: false
              properties:
                type:
                  enum:
                    - user
                    - group
                name:
                  type: string
                  minLength: 1
                  maxLength: 128
                access:
                  enum:
                    - read
                    - write
                    - replicate
                  description: Each includes read access. `replicate` lets another cluster
                    replicate to the bucket.
                prefix:
                  type: string
                  description: Covers only the keys that start with this literal text.
      parameters:
        - schema:
            type: string
            pattern: ^[^/]{1,400}$
          in: path
          name: bucket
          required: true
          description: NAME, or TENANT:NAME for the bucket of a tenant.
      x-operation: bucket.grant
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Bucket"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/buckets/{bucket}/revocations:
    post:
      summary: Revoke the grants of a user or a group
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - type
                - name
              additionalProperties: false
              properties:
                type:
                  enum:
                    - user
                    - group
                name:
                  type: string
                  minLength: 1
                  maxLength: 128
                prefix:
                  type: string
                  description: If omitted, all grants of the user or group.
      parameters:
        - schema:
            type: string
            pattern: ^[^/]{1,400}$
          in: path
          name: bucket
          required: true
          description: NAME, or TENANT:NAME for the bucket of a tenant.
      x-operation: bucket.revoke
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Bucket"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/s3/usage:
    get:
      summary: Count the objects and bytes in all buckets
      x-operation: bucket.usage.get
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - objects
                  - bytes
                  - buckets
                properties:
                  objects:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  bytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  historyBytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  buckets:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/s3/gateways:
    get:
      summary: List the running gateways
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - name
                    - url
                  properties:
                    name:
                      type: string
                    url:
                      type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/buckets/{bucket}/location:
    get:
      summary: Get the stripes, PGs and OSDs of an object
      parameters:
        - schema:
            type: string
            minLength: 1
          in: query
          name: key
          required: true
        - schema:
            type: string
            maxLength: 256
          in: query
          name: versionId
          required: false
        - schema:
            type: string
            pattern: ^[^/]{1,400}$
          in: path
          name: bucket
          required: true
          description: NAME, or TENANT:NAME for the bucket of a tenant.
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - size
                  - stripeCount
                  - pieces
                properties:
                  size:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  versionId:
                    type: string
                  stripeCount:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  pieces:
                    type: array
                    items:
                      type: object
                      required:
                        - role
                        - object
                        - pool
                        - offset
                        - length
                        - pg
                        - up
                        - acting
                      properties:
                        role:
                          enum:
                            - index
                            - stripe
                        object:
                          type: string
                        pool:
                          type: string
                        offset:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        length:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        pg:
                          type: string
                        up:
                          type: array
                          items:
                            type: integer
                            minimum: 0
                            maximum: 9007199254740991
                        acting:
                          type: array
                          items:
                            type: integer
                            minimum: 0
                            maximum: 9007199254740991
                        erasure:
                          type: object
                          properties:
                            k:
                              type: integer
                              minimum: 0
                              maximum: 4294967295
                            m:
                              type: integer
                              minimum: 0
                              maximum: 4294967295
                          required:
                            - k
                            - m
                          additionalProperties: false
                        fragments:
                          type: array
                          items:
                            type: object
                            required:
                              - osd
                              - state
                            properties:
                              osd:
                                type: integer
                                minimum: 0
                                maximum: 9007199254740991
                              state:
                                enum:
                                  - stored
                                  - missing
                                  - corrupt
                                  - unreachable
                              position:
                                type: integer
                                minimum: 0
                                maximum: 9007199254740991
                          description: What each OSD of an erasure-coded stripe reports. Positions below k
                            hold data.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/buckets/{bucket}/options:
    get:
      summary: List the storage classes, KMS keys and webhooks that a bucket can use
      parameters:
        - schema:
            type: string
            pattern: ^[^/]{1,400}$
          in: path
          name: bucket
          required: true
          description: NAME, or TENANT:NAME for the bucket of a tenant.
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - storageClasses
                  - kmsKeys
                  - webhooks
                properties:
                  storageClasses:
                    type: array
                    items:
                      type: string
                    description: STANDARD and the operator's classes.
                  kmsKeys:
                    type: array
                    items:
                      type: string
                    description: The enabled keys of the bucket's tenant.
                  webhooks:
                    type: array
                    items:
                      type: string
                    description: The webhooks that the bucket's owner may use.
                  websiteUrl:
                    type: string
                    description: Omitted if no gateway is running.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/users/{user}/usage:
    get:
      summary: Get the total usage of a user's buckets
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - objects
                  - bytes
                properties:
                  objects:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  bytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  historyBytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  tempUrlKeys:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/s3/presigned-urls:
    post:
      summary: Presign an S3 request
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - method
              additionalProperties: false
              properties:
                user:
                  type: string
                  description: The ID of the user to act as. Only for admins.
                method:
                  enum:
                    - GET
                    - HEAD
                    - PUT
                    - POST
                    - DELETE
                bucket:
                  type: string
                  pattern: ^[\w:][\w.:-]{2,320}$
                key:
                  type: string
                  maxLength: 1024
                query:
                  type: object
                  additionalProperties:
                    type: string
                  maxProperties: 32
                shareSeconds:
                  type: integer
                  minimum: 1
                  maximum: 604800
                  description: Makes a share link.
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - url
                properties:
                  url:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/s3/bucket-changes:
    post:
      summary: Create, configure or delete a bucket
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - method
                - bucket
              additionalProperties: false
              properties:
                user:
                  type: string
                  description: The ID of the user to act as. Only for admins.
                method:
                  enum:
                    - PUT
                    - DELETE
                bucket:
                  type: string
                  pattern: ^[\w:][\w.:-]{2,320}$
                setting:
                  enum:
                    - policy
                    - lifecycle
                    - versioning
                    - object-lock
                    - encryption
                    - notification
                    - website
                  description: The S3 subresource. Without it, the bucket is created or deleted.
                document:
                  type: string
                  description: The body of the S3 request.
                hasObjectLock:
                  type: boolean
                  description: Whether a new bucket gets object lock.
                bucketId:
                  type: string
                  pattern: ^[!-~]{1,200}$
                  description: Sent to S3 as x-kelp-bucket-id.
      x-operation: bucket.change
      x-audience: user
      responses:
        "200":
          description: The gateway's response, which may be an S3 error.
          content:
            application/json:
              schema:
                type: object
                required:
                  - status
                  - document
                  - bucket
                description: The gateway's response, which may be an S3 error.
                properties:
                  status:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  document:
                    type: string
                  bucket:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/status:
    get:
      summary: Get health, capacity and activity
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                properties:
                  clusterId:
                    type: string
                  epoch:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  health:
                    type: object
                    properties:
                      status:
                        type: string
                        enum:
                          - HEALTH_OK
                          - HEALTH_WARN
                          - HEALTH_ERR
                      checks:
                        type: array
                        items:
                          type: object
                          properties:
                            code:
                              type: string
                            severity:
                              type: string
                              enum:
                                - HEALTH_OK
                                - HEALTH_WARN
                                - HEALTH_ERR
                            summary:
                              type: string
                            explanation:
                              type: string
                            command:
                              type: string
                            count:
                              type: number
                            details:
                              type: array
                              items:
                                type: string
                              maxItems: 51
                            isMuted:
                              type: boolean
                          required:
                            - code
                            - severity
                            - summary
                            - explanation
                            - command
                            - count
                            - details
                            - isMuted
                          additionalProperties: false
                        maxItems: 128
                    required:
                      - status
                      - checks
                    additionalProperties: false
                  monitors:
                    type: array
                    items:
                      type: object
                      properties:
                        name:
                          type: string
                        isInQuorum:
                          type: boolean
                        isLeader:
                          type: boolean
                      required:
                        - name
                        - isInQuorum
                        - isLeader
                      additionalProperties: false
                    maxItems: 64
                  controller:
                    type: object
                    properties:
                      name:
                        type: string
                      electedAgoMs:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                    required:
                      - name
                      - electedAgoMs
                    additionalProperties: false
                  osds:
                    type: object
                    properties:
                      count:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      up:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      in:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      upChangedAgoMs:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      inChangedAgoMs:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                    required:
                      - count
                      - up
                      - in
                    additionalProperties: false
                  tolerance:
                    type: object
                    properties:
                      service:
                        type: object
                        properties:
                          hosts:
                            type: integer
                            minimum: 0
                            maximum: 4294967295
                          disks:
                            type: integer
                            minimum: 0
                            maximum: 4294967295
                        required:
                          - hosts
                          - disks
                        additionalProperties: false
                      data:
                        type: object
                        properties:
                          hosts:
                            type: integer
                            minimum: 0
                            maximum: 4294967295
                          disks:
                            type: integer
                            minimum: 0
                            maximum: 4294967295
                        required:
                          - hosts
                          - disks
                        additionalProperties: false
                    required:
                      - service
                      - data
                    additionalProperties: false
                  poolCount:
                    type: integer
                    minimum: 0
                    maximum: 4294967295
                  erasurePools:
                    type: array
                    items:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        name:
                          type: string
                        profile:
                          type: object
                          properties:
                            k:
                              type: integer
                              minimum: 0
                              maximum: 4294967295
                            m:
                              type: integer
                              minimum: 0
                              maximum: 4294967295
                          required:
                            - k
                            - m
                          additionalProperties: false
                        degraded:
                          type: number
                      required:
                        - pool
                        - name
                        - profile
                        - degraded
                      additionalProperties: false
                    maxItems: 16384
                  usable:
                    type: object
                    properties:
                      bytes:
                        type: number
                      size:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      erasure:
                        type: object
                        properties:
                          k:
                            type: integer
                            minimum: 0
                            maximum: 4294967295
                          m:
                            type: integer
                            minimum: 0
                            maximum: 4294967295
                        required:
                          - k
                          - m
                        additionalProperties: false
                    required:
                      - bytes
                      - size
                    additionalProperties: false
                  pgCount:
                    type: integer
                    minimum: 0
                    maximum: 4294967295
                  pgStates:
                    type: array
                    items:
                      type: object
                      properties:
                        state:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                        count:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - state
                        - count
                      additionalProperties: false
                    maxItems: 4096
                  objects:
                    type: number
                  copies:
                    type: number
                  degraded:
                    type: number
                  misplaced:
                    type: number
                  unfound:
                    type: number
                  storedBytes:
                    type: number
                  usedBytes:
                    type: number
                  totalBytes:
                    type: number
                  rates:
                    type: object
                    properties:
                      readOps:
                        type: number
                      writeOps:
                        type: number
                      readBytes:
                        type: number
                      writtenBytes:
                        type: number
                      recoveredObjects:
                        type: number
                      recoveredBytes:
                        type: number
                    required:
                      - readOps
                      - writeOps
                      - readBytes
                      - writtenBytes
                      - recoveredObjects
                      - recoveredBytes
                    additionalProperties: false
                  readLatencyMs:
                    type: number
                  writeLatencyMs:
                    type: number
                  progress:
                    type: array
                    items:
                      type: object
                      properties:
                        id:
                          type: string
                        title:
                          type: string
                        startedAgoMs:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        finishedAgoMs:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        unit:
                          type: string
                          enum:
                            - copies
                            - pgs
                        done:
                          type: number
                        total:
                          type: number
                        grown:
                          type: number
                        fraction:
                          type: number
                        perSecond:
                          type: number
                        etaMs:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                      required:
                        - id
                        - title
                        - startedAgoMs
                        - unit
                        - done
                        - total
                        - grown
                        - fraction
                        - perSecond
                      additionalProperties: false
                    maxItems: 128
                required:
                  - clusterId
                  - epoch
                  - health
                  - monitors
                  - controller
                  - osds
                  - poolCount
                  - erasurePools
                  - pgCount
                  - pgStates
                  - objects
                  - copies
                  - degraded
                  - misplaced
                  - unfound
                  - storedBytes
                  - usedBytes
                  - totalBytes
                  - rates
                  - progress
                additionalProperties: false
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/health:
    get:
      summary: Get cluster health
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - status
                  - checks
                  - incidents
                properties:
                  status:
                    enum:
                      - HEALTH_OK
                      - HEALTH_WARN
                      - HEALTH_ERR
                  checks:
                    type: array
                    items:
                      type: object
                      properties:
                        code:
                          type: string
                        severity:
                          type: string
                          enum:
                            - HEALTH_OK
                            - HEALTH_WARN
                            - HEALTH_ERR
                        summary:
                          type: string
                        explanation:
                          type: string
                        command:
                          type: string
                        count:
                          type: number
                        details:
                          type: array
                          items:
                            type: string
                          maxItems: 51
                        isMuted:
                          type: boolean
                      required:
                        - code
                        - severity
                        - summary
                        - explanation
                        - command
                        - count
                        - details
                        - isMuted
                      additionalProperties: false
                  incidents:
                    type: array
                    items:
                      type: object
                      properties:
                        id:
                          type: string
                        headline:
                          type: string
                        details:
                          type: array
                          items:
                            type: string
                          maxItems: 128
                        activity:
                          type: string
                        nextStep:
                          type: string
                        command:
                          type: string
                        codes:
                          type: array
                          items:
                            type: string
                          maxItems: 128
                        isExpected:
                          type: boolean
                        severity:
                          type: string
                          enum:
                            - HEALTH_WARN
                            - HEALTH_ERR
                        safety:
                          type: string
                        isMuted:
                          type: boolean
                      required:
                        - id
                        - headline
                        - details
                        - nextStep
                        - codes
                        - isExpected
                        - severity
                        - safety
                        - isMuted
                      additionalProperties: false
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/osds:
    get:
      summary: List OSDs with their usage
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                properties:
                  rows:
                    type: array
                    items:
                      type: object
                      properties:
                        osd:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                        host:
                          type: string
                        deviceClass:
                          type: string
                        crushWeight:
                          type: number
                        reweight:
                          type: number
                        isUp:
                          type: boolean
                        totalBytes:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        usedBytes:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        storeBytes:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        garbageBytes:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        utilization:
                          type: number
                        variance:
                          type: number
                        metadata:
                          type: object
                          properties:
                            totalBytes:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            usedBytes:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                          required:
                            - totalBytes
                            - usedBytes
                          additionalProperties: false
                        pgCount:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                        dataBytes:
                          type: number
                        rates:
                          type: object
                          properties:
                            readOps:
                              type: number
                            writeOps:
                              type: number
                            readBytes:
                              type: number
                            writtenBytes:
                              type: number
                            recoveredObjects:
                              type: number
                            recoveredBytes:
                              type: number
                          required:
                            - readOps
                            - writeOps
                            - readBytes
                            - writtenBytes
                            - recoveredObjects
                            - recoveredBytes
                          additionalProperties: false
                        isHeard:
                          type: boolean
                      required:
                        - osd
                        - host
                        - deviceClass
                        - crushWeight
                        - reweight
                        - isUp
                        - totalBytes
                        - usedBytes
                        - utilization
                        - variance
                        - pgCount
                        - dataBytes
                        - rates
                        - isHeard
                      additionalProperties: false
                    maxItems: 32768
                  totalBytes:
                    type: number
                  usedBytes:
                    type: number
                  utilization:
                    type: number
                  minVariance:
                    type: number
                  maxVariance:
                    type: number
                  deviation:
                    type: number
                  nearfullRatio:
                    type: number
                required:
                  - rows
                  - totalBytes
                  - usedBytes
                  - utilization
                  - minVariance
                  - maxVariance
                  - deviation
                  - nearfullRatio
                additionalProperties: false
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
    post:
      summary: Add an OSD through an agent
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                host:
                  type: string
                  description: By default, the one with the fewest working OSDs.
                disk:
                  type: string
                  maxLength: 1024
                  description: The mount point of an empty disk on the host. Not for kelp up.
                metadataDisk:
                  type: string
                  maxLength: 1024
                  description: The mount point of an SSD of the host for the journal and metadata.
                    OSDs can share it.
                confirm:
                  type: boolean
                confirmed:
                  type: string
                  maxLength: 8192
      x-operation: osd.add
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - text
                properties:
                  osd:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  text:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/pools:
    get:
      summary: List pools with their usage
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - pools
                  - rules
                properties:
                  pools:
                    type: array
                    items:
                      type: object
                      properties:
                        name:
                          type: string
                        size:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                        minSize:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                        rule:
                          type: string
                        application:
                          type: string
                        nodelete:
                          type: boolean
                        quotaBytes:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        quotaObjects:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        isAutomatic:
                          type: boolean
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        pgNum:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        pgpNum:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        pgNumTarget:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        autoscale:
                          type: boolean
                        usage:
                          type: object
                          properties:
                            pool:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            name:
                              type: string
                            erasure:
                              type: object
                              properties:
                                k:
                                  type: integer
                                  minimum: 0
                                  maximum: 4294967295
                                m:
                                  type: integer
                                  minimum: 0
                                  maximum: 4294967295
                              required:
                                - k
                                - m
                              additionalProperties: false
                            pgNum:
                              type: integer
                              minimum: 0
                              maximum: 4294967295
                            objects:
                              type: number
                            storedBytes:
                              type: number
                            usedBytes:
                              type: number
                            maxAvailBytes:
                              type: number
                            usedRatio:
                              type: number
                            quotaBytes:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            quotaObjects:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            quotaRatio:
                              type: number
                            degraded:
                              type: number
                            misplaced:
                              type: number
                            unfound:
                              type: number
                            advice:
                              type: object
                              properties:
                                pgNum:
                                  type: integer
                                  minimum: 0
                                  maximum: 4294967295
                                isFarOff:
                                  type: boolean
                              required:
                                - pgNum
                                - isFarOff
                              additionalProperties: false
                          required:
                            - pool
                            - name
                            - pgNum
                            - objects
                            - storedBytes
                            - usedBytes
                            - usedRatio
                            - quotaBytes
                            - quotaObjects
                            - degraded
                            - misplaced
                            - unfound
                          additionalProperties: false
                  rules:
                    type: array
                    items:
                      type: string
                    description: The names of all CRUSH rules.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/placement:
    get:
      summary: Get the inputs of CRUSH
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - crush
                  - reweights
                  - pools
                properties:
                  crush:
                    type: string
                    description: The CRUSH map in Ceph's binary format, as base64.
                  reweights:
                    type: array
                    items:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    description: By OSD ID, in 16.16 fixed point. 0 means out.
                  pools:
                    type: array
                    items:
                      type: object
                      required:
                        - pool
                        - name
                        - pgNum
                        - size
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        name:
                          type: string
                        pgNum:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        size:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        ruleId:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/pools/{pool}/pgs/{seed}:
    get:
      summary: Get a PG
      parameters:
        - schema:
            type: string
            pattern: ^[0-9]{1,15}$
          in: path
          name: pool
          required: true
          description: Pool ID.
        - schema:
            type: string
            pattern: ^[0-9]{1,15}$
          in: path
          name: seed
          required: true
          description: PG number, in decimal.
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                properties:
                  pg:
                    type: object
                    properties:
                      pool:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      seed:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                    required:
                      - pool
                      - seed
                    additionalProperties: false
                  state:
                    type: integer
                    minimum: 0
                    maximum: 4294967295
                  up:
                    type: array
                    items:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    maxItems: 64
                  upPrimary:
                    type: integer
                    minimum: 0
                    maximum: 4294967295
                  acting:
                    type: array
                    items:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    maxItems: 64
                  actingPrimary:
                    type: integer
                    minimum: 0
                    maximum: 4294967295
                  objects:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  bytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  degraded:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  misplaced:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  unfound:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  scrubErrors:
                    type: integer
                    minimum: 0
                    maximum: 4294967295
                  reportEpoch:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  sequence:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  lastClean:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  troubleMs:
                    type: object
                    properties:
                      inactive:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      unclean:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      undersized:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      stale:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                    required: []
                    additionalProperties: false
                required:
                  - pg
                  - state
                  - up
                  - acting
                  - objects
                  - bytes
                  - degraded
                  - misplaced
                  - unfound
                  - scrubErrors
                  - reportEpoch
                  - sequence
                  - lastClean
                  - troubleMs
                additionalProperties: false
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/metrics:
    get:
      summary: Get the metrics of the gateway that serves this port, in Prometheus
        format
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/commands:
    post:
      summary: Change the cluster map
      requestBody:
        required: true
        content:
          application/json:
            schema:
              oneOf:
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdNew
                    uuid:
                      type: string
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                  required:
                    - type
                    - uuid
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdIn
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdOut
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                    reduceRedundancy:
                      type: boolean
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdDown
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdReweight
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    weight:
                      type: number
                  required:
                    - type
                    - osd
                    - weight
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdPrimaryAffinity
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    affinity:
                      type: number
                  required:
                    - type
                    - osd
                    - affinity
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdDestroy
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    confirm:
                      type: boolean
                  required:
                    - type
                    - osd
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdPurge
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    confirm:
                      type: boolean
                  required:
                    - type
                    - osd
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdLost
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    confirm:
                      type: boolean
                  required:
                    - type
                    - osd
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdSafeToDestroy
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdOkToStop
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdReplace
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    store:
                      type: object
                      properties:
                        uuid:
                          type: string
                        bytes:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        deviceClass:
                          type: string
                      required:
                        - uuid
                      additionalProperties: false
                  required:
                    - type
                    - osd
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdHandOver
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    successor:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    bytes:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                  required:
                    - type
                    - osd
                    - successor
                    - bytes
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdRebuild
                  required:
                    - type
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdDrain
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                    reduceRedundancy:
                      type: boolean
                    confirm:
                      type: boolean
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - poolCreate
                    name:
                      type: string
                    pgNum:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    size:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    minSize:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    rule:
                      type: string
                    erasure:
                      type: object
                      properties:
                        k:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                        m:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - k
                        - m
                      additionalProperties: false
                    failureDomain:
                      type: string
                    fragmentsPerDomain:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    application:
                      type: string
                    confirm:
                      type: boolean
                  required:
                    - type
                    - name
                    - application
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - poolDelete
                    name:
                      type: string
                    nameAgain:
                      type: string
                    confirm:
                      type: boolean
                  required:
                    - type
                    - name
                    - nameAgain
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - poolRename
                    from:
                      type: string
                    to:
                      type: string
                  required:
                    - type
                    - from
                    - to
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - poolSet
                    name:
                      type: string
                    size:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    minSize:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    rule:
                      type: string
                    failureDomain:
                      type: string
                    fragmentsPerDomain:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    application:
                      type: string
                    nodelete:
                      type: boolean
                    quotaBytes:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    quotaObjects:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    confirm:
                      type: boolean
                  required:
                    - type
                    - name
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - poolScale
                    name:
                      type: string
                    pgNum:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    autoscale:
                      type: boolean
                  required:
                    - type
                    - name
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushAddBucket
                    name:
                      type: string
                    bucketType:
                      type: string
                    parent:
                      type: string
                  required:
                    - type
                    - name
                    - bucketType
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushAdd
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    weight:
                      type: number
                    parent:
                      type: string
                    deviceClass:
                      type: string
                  required:
                    - type
                    - osd
                    - weight
                    - parent
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushMove
                    item:
                      type: string
                    parent:
                      type: string
                  required:
                    - type
                    - item
                    - parent
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushLink
                    item:
                      type: string
                    parent:
                      type: string
                  required:
                    - type
                    - item
                    - parent
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushUnlink
                    item:
                      type: string
                    parent:
                      type: string
                  required:
                    - type
                    - item
                    - parent
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushRemove
                    item:
                      type: string
                  required:
                    - type
                    - item
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushRename
                    from:
                      type: string
                    to:
                      type: string
                  required:
                    - type
                    - from
                    - to
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushSwap
                    first:
                      type: string
                    second:
                      type: string
                  required:
                    - type
                    - first
                    - second
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushReweight
                    item:
                      type: string
                    weight:
                      type: number
                  required:
                    - type
                    - item
                    - weight
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushSetDeviceClass
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                    deviceClass:
                      type: string
                  required:
                    - type
                    - osds
                    - deviceClass
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushRemoveDeviceClass
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushCreateRule
                    name:
                      type: string
                    ruleType:
                      type: string
                      enum:
                        - replicated
                        - erasure
                    root:
                      type: string
                    failureDomain:
                      type: string
                    deviceClass:
                      type: string
                  required:
                    - type
                    - name
                    - ruleType
                    - root
                    - failureDomain
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushRemoveRule
                    name:
                      type: string
                  required:
                    - type
                    - name
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushTunables
                    profile:
                      type: string
                  required:
                    - type
                    - profile
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushSetMap
                    map:
                      type: string
                      format: byte
                  required:
                    - type
                    - map
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - flagSet
                    flags:
                      type: array
                      items:
                        type: string
                        enum:
                          - pause
                          - noup
                          - nodown
                          - noin
                          - noout
                          - nobackfill
                          - norebalance
                          - norecover
                          - noscrub
                          - nodeep-scrub
                      maxItems: 256
                  required:
                    - type
                    - flags
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - flagUnset
                    flags:
                      type: array
                      items:
                        type: string
                        enum:
                          - pause
                          - noup
                          - nodown
                          - noin
                          - noout
                          - nobackfill
                          - norebalance
                          - norecover
                          - noscrub
                          - nodeep-scrub
                      maxItems: 256
                  required:
                    - type
                    - flags
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - ratiosSet
                    nearfull:
                      type: number
                    backfillfull:
                      type: number
                    full:
                      type: number
                  required:
                    - type
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - blocklistAdd
                    address:
                      type: string
                    durationMs:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                  required:
                    - type
                    - address
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - blocklistRemove
                    address:
                      type: string
                  required:
                    - type
                    - address
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - upmapSet
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 64
                  required:
                    - type
                    - pg
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - upmapRemove
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                  required:
                    - type
                    - pg
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - upmapItemsSet
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                    items:
                      type: array
                      items:
                        type: object
                        properties:
                          from:
                            type: integer
                            minimum: 0
                            maximum: 4294967295
                          to:
                            type: integer
                            minimum: 0
                            maximum: 4294967295
                        required:
                          - from
                          - to
                        additionalProperties: false
                      maxItems: 64
                  required:
                    - type
                    - pg
                    - items
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - upmapItemsRemove
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                  required:
                    - type
                    - pg
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - pgTempClear
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                  required:
                    - type
                    - pg
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - pgRecreate
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                    confirm:
                      type: boolean
                  required:
                    - type
                    - pg
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - pgDeclareLost
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                  required:
                    - type
                    - pg
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - lostPgsClear
                    epoch:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    hasDamage:
                      type: boolean
                  required:
                    - type
                    - epoch
                    - hasDamage
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - undo
                    epoch:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                  required:
                    - type
                    - epoch
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - featureEnable
                    feature:
                      type: string
                  required:
                    - type
                    - feature
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - maintenanceEnter
                    host:
                      type: string
                  required:
                    - type
                    - host
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - maintenanceExit
                    host:
                      type: string
                  required:
                    - type
                    - host
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - planApply
                    erasure:
                      type: object
                      properties:
                        k:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                        m:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - k
                        - m
                      additionalProperties: false
                    sources:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      maxItems: 1024
                    confirm:
                      type: boolean
                  required:
                    - type
                    - sources
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - planStop
                    epoch:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    state:
                      type: string
                      enum:
                        - paused
                        - done
                  required:
                    - type
                    - epoch
                    - state
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - planClosePool
                    pool:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                  required:
                    - type
                    - pool
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - planRemovePool
                    pool:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                  required:
                    - type
                    - pool
              discriminator:
                propertyName: type
      parameters:
        - schema:
            enum:
              - "true"
          in: query
          name: force
          required: false
          description: "Refused: only the CLI can force a change."
      x-operation: map.change
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - epoch
                  - text
                  - isChanged
                properties:
                  epoch:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  text:
                    type: string
                  isChanged:
                    type: boolean
                    description: False if the map was already as requested.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/previews/command:
    post:
      summary: Predict the effect of a map change
      requestBody:
        required: true
        content:
          application/json:
            schema:
              oneOf:
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdNew
                    uuid:
                      type: string
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                  required:
                    - type
                    - uuid
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdIn
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdOut
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                    reduceRedundancy:
                      type: boolean
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdDown
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdReweight
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    weight:
                      type: number
                  required:
                    - type
                    - osd
                    - weight
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdPrimaryAffinity
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    affinity:
                      type: number
                  required:
                    - type
                    - osd
                    - affinity
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdDestroy
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    confirm:
                      type: boolean
                  required:
                    - type
                    - osd
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdPurge
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    confirm:
                      type: boolean
                  required:
                    - type
                    - osd
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdLost
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    confirm:
                      type: boolean
                  required:
                    - type
                    - osd
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdSafeToDestroy
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdOkToStop
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdReplace
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    store:
                      type: object
                      properties:
                        uuid:
                          type: string
                        bytes:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        deviceClass:
                          type: string
                      required:
                        - uuid
                      additionalProperties: false
                  required:
                    - type
                    - osd
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdHandOver
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    successor:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    bytes:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                  required:
                    - type
                    - osd
                    - successor
                    - bytes
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdRebuild
                  required:
                    - type
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - osdDrain
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                    reduceRedundancy:
                      type: boolean
                    confirm:
                      type: boolean
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - poolCreate
                    name:
                      type: string
                    pgNum:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    size:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    minSize:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    rule:
                      type: string
                    erasure:
                      type: object
                      properties:
                        k:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                        m:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - k
                        - m
                      additionalProperties: false
                    failureDomain:
                      type: string
                    fragmentsPerDomain:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    application:
                      type: string
                    confirm:
                      type: boolean
                  required:
                    - type
                    - name
                    - application
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - poolDelete
                    name:
                      type: string
                    nameAgain:
                      type: string
                    confirm:
                      type: boolean
                  required:
                    - type
                    - name
                    - nameAgain
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - poolRename
                    from:
                      type: string
                    to:
                      type: string
                  required:
                    - type
                    - from
                    - to
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - poolSet
                    name:
                      type: string
                    size:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    minSize:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    rule:
                      type: string
                    failureDomain:
                      type: string
                    fragmentsPerDomain:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    application:
                      type: string
                    nodelete:
                      type: boolean
                    quotaBytes:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    quotaObjects:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    confirm:
                      type: boolean
                  required:
                    - type
                    - name
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - poolScale
                    name:
                      type: string
                    pgNum:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    autoscale:
                      type: boolean
                  required:
                    - type
                    - name
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushAddBucket
                    name:
                      type: string
                    bucketType:
                      type: string
                    parent:
                      type: string
                  required:
                    - type
                    - name
                    - bucketType
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushAdd
                    osd:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                    weight:
                      type: number
                    parent:
                      type: string
                    deviceClass:
                      type: string
                  required:
                    - type
                    - osd
                    - weight
                    - parent
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushMove
                    item:
                      type: string
                    parent:
                      type: string
                  required:
                    - type
                    - item
                    - parent
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushLink
                    item:
                      type: string
                    parent:
                      type: string
                  required:
                    - type
                    - item
                    - parent
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushUnlink
                    item:
                      type: string
                    parent:
                      type: string
                  required:
                    - type
                    - item
                    - parent
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushRemove
                    item:
                      type: string
                  required:
                    - type
                    - item
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushRename
                    from:
                      type: string
                    to:
                      type: string
                  required:
                    - type
                    - from
                    - to
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushSwap
                    first:
                      type: string
                    second:
                      type: string
                  required:
                    - type
                    - first
                    - second
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushReweight
                    item:
                      type: string
                    weight:
                      type: number
                  required:
                    - type
                    - item
                    - weight
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushSetDeviceClass
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                    deviceClass:
                      type: string
                  required:
                    - type
                    - osds
                    - deviceClass
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushRemoveDeviceClass
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 1024
                  required:
                    - type
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushCreateRule
                    name:
                      type: string
                    ruleType:
                      type: string
                      enum:
                        - replicated
                        - erasure
                    root:
                      type: string
                    failureDomain:
                      type: string
                    deviceClass:
                      type: string
                  required:
                    - type
                    - name
                    - ruleType
                    - root
                    - failureDomain
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushRemoveRule
                    name:
                      type: string
                  required:
                    - type
                    - name
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushTunables
                    profile:
                      type: string
                  required:
                    - type
                    - profile
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - crushSetMap
                    map:
                      type: string
                      format: byte
                  required:
                    - type
                    - map
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - flagSet
                    flags:
                      type: array
                      items:
                        type: string
                        enum:
                          - pause
                          - noup
                          - nodown
                          - noin
                          - noout
                          - nobackfill
                          - norebalance
                          - norecover
                          - noscrub
                          - nodeep-scrub
                      maxItems: 256
                  required:
                    - type
                    - flags
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - flagUnset
                    flags:
                      type: array
                      items:
                        type: string
                        enum:
                          - pause
                          - noup
                          - nodown
                          - noin
                          - noout
                          - nobackfill
                          - norebalance
                          - norecover
                          - noscrub
                          - nodeep-scrub
                      maxItems: 256
                  required:
                    - type
                    - flags
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - ratiosSet
                    nearfull:
                      type: number
                    backfillfull:
                      type: number
                    full:
                      type: number
                  required:
                    - type
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - blocklistAdd
                    address:
                      type: string
                    durationMs:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                  required:
                    - type
                    - address
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - blocklistRemove
                    address:
                      type: string
                  required:
                    - type
                    - address
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - upmapSet
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                    osds:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                      maxItems: 64
                  required:
                    - type
                    - pg
                    - osds
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - upmapRemove
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                  required:
                    - type
                    - pg
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - upmapItemsSet
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                    items:
                      type: array
                      items:
                        type: object
                        properties:
                          from:
                            type: integer
                            minimum: 0
                            maximum: 4294967295
                          to:
                            type: integer
                            minimum: 0
                            maximum: 4294967295
                        required:
                          - from
                          - to
                        additionalProperties: false
                      maxItems: 64
                  required:
                    - type
                    - pg
                    - items
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - upmapItemsRemove
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                  required:
                    - type
                    - pg
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - pgTempClear
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                  required:
                    - type
                    - pg
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - pgRecreate
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                    confirm:
                      type: boolean
                  required:
                    - type
                    - pg
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - pgDeclareLost
                    pg:
                      type: object
                      properties:
                        pool:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        seed:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - pool
                        - seed
                      additionalProperties: false
                  required:
                    - type
                    - pg
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - lostPgsClear
                    epoch:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    hasDamage:
                      type: boolean
                  required:
                    - type
                    - epoch
                    - hasDamage
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - undo
                    epoch:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                  required:
                    - type
                    - epoch
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - featureEnable
                    feature:
                      type: string
                  required:
                    - type
                    - feature
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - maintenanceEnter
                    host:
                      type: string
                  required:
                    - type
                    - host
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - maintenanceExit
                    host:
                      type: string
                  required:
                    - type
                    - host
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - planApply
                    erasure:
                      type: object
                      properties:
                        k:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                        m:
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                      required:
                        - k
                        - m
                      additionalProperties: false
                    sources:
                      type: array
                      items:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      maxItems: 1024
                    confirm:
                      type: boolean
                  required:
                    - type
                    - sources
                    - confirm
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - planStop
                    epoch:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    state:
                      type: string
                      enum:
                        - paused
                        - done
                  required:
                    - type
                    - epoch
                    - state
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - planClosePool
                    pool:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                  required:
                    - type
                    - pool
                - type: object
                  additionalProperties: false
                  properties:
                    type:
                      type: string
                      enum:
                        - planRemovePool
                    pool:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                  required:
                    - type
                    - pool
              discriminator:
                propertyName: type
      parameters:
        - schema:
            enum:
              - "true"
          in: query
          name: force
          required: false
          description: "Refused: only the CLI can force a change."
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Impact"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/previews/new-osd:
    post:
      summary: Predict the effect of adding an OSD
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                host:
                  type: string
                  description: By default, the one with the fewest working OSDs.
                disk:
                  type: string
                  maxLength: 1024
                  description: The mount point of an empty disk on the host. Not for kelp up.
                metadataDisk:
                  type: string
                  maxLength: 1024
                  description: The mount point of an SSD of the host for the journal and metadata.
                    OSDs can share it.
                confirm:
                  type: boolean
                confirmed:
                  type: string
                  maxLength: 8192
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Impact"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/previews/failed-osd/{osd}:
    post:
      summary: Predict the effect of an OSD that stays down
      parameters:
        - schema:
            type: string
            pattern: ^[0-9]{1,15}$
          in: path
          name: osd
          required: true
          description: OSD ID.
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Impact"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/previews/removed-osd/{osd}:
    post:
      summary: Predict the effect of draining and removing an OSD
      parameters:
        - schema:
            type: string
            pattern: ^[0-9]{1,15}$
          in: path
          name: osd
          required: true
          description: OSD ID.
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Impact"
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/demo:
    post:
      summary: Under kelp up, kill, start or add an OSD, or start or stop the demo load
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required:
                - action
              additionalProperties: false
              properties:
                action:
                  enum:
                    - kill
                    - start
                    - add
                    - start-load
                    - stop-load
                osd:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
      x-operation: demo.run
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - text
                properties:
                  osd:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  text:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/osds/{osd}:
    delete:
      summary: Permanently remove an OSD on which no data depends
      parameters:
        - schema:
            type: string
            pattern: ^[0-9]{1,15}$
          in: path
          name: osd
          required: true
          description: OSD ID.
      x-operation: osd.remove
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - text
                properties:
                  osd:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  text:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/osds/{osd}/drain:
    put:
      summary: Start moving all data off an OSD, if the other OSDs can take it
      parameters:
        - schema:
            type: string
            pattern: ^[0-9]{1,15}$
          in: path
          name: osd
          required: true
          description: OSD ID.
      x-operation: osd.drain
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - text
                properties:
                  osd:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  text:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/osds/{osd}/replace:
    post:
      summary: Replace an OSD's disk, or continue its replacement
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                disk:
                  type: string
                  maxLength: 1024
                  description: A mount point. By default, the old one.
                metadataDisk:
                  type: string
                  maxLength: 1024
                  description: A mount point. By default, the old one.
                force:
                  type: boolean
                confirm:
                  type: boolean
      parameters:
        - schema:
            type: string
            pattern: ^[0-9]{1,15}$
          in: path
          name: osd
          required: true
          description: OSD ID.
      x-operation: osd.replace
      x-audience: admin
      responses:
        "200":
          description: After draining or swap, repeat the request. Copying finishes by
            itself.
          content:
            application/json:
              schema:
                type: object
                required:
                  - osd
                  - step
                  - text
                description: After draining or swap, repeat the request. Copying finishes by
                  itself.
                properties:
                  osd:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  step:
                    enum:
                      - draining
                      - swap
                      - copying
                      - done
                  successor:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  text:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/osds/{osd}/{action}:
    post:
      summary: Start, stop or kill an OSD, or under kelp up corrupt one of its replicas
      parameters:
        - schema:
            type: string
            pattern: ^[0-9]{1,15}$
          in: path
          name: osd
          required: true
          description: OSD ID.
        - schema:
            enum:
              - start
              - stop
              - kill
              - corrupt
          in: path
          name: action
          required: true
      x-operation: osd.control
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - text
                properties:
                  osd:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  text:
                    type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/config:
    get:
      summary: List all settings and their values
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - settings
                  - entries
                properties:
                  settings:
                    type: array
                    items:
                      type: object
                      required:
                        - kind
                        - name
                        - default
                        - expects
                        - about
                        - isRuntime
                      properties:
                        kind:
                          type: string
                          description: The daemon type that has the setting.
                        name:
                          type: string
                        default:
                          type: string
                        expects:
                          type: string
                        about:
                          type: string
                        isRuntime:
                          type: boolean
                          description: Whether a change applies without a restart.
                  entries:
                    type: array
                    items:
                      type: object
                      required:
                        - who
                        - name
                        - text
                      properties:
                        who:
                          type: string
                        name:
                          type: string
                        text:
                          type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/epochs:
    get:
      summary: List changes to the cluster map, newest first
      parameters:
        - schema:
            type: string
            pattern: ^[0-9]{1,15}$
          in: query
          name: to
          required: false
          description: The newest epoch to list.
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - epoch
                    - wallMs
                    - controller
                    - causes
                    - isConfiguration
                    - isUndoable
                    - undoNeedsCli
                  properties:
                    epoch:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    wallMs:
                      type: integer
                      description: Milliseconds since 1970-01-01 UTC.
                    controller:
                      type: string
                    causes:
                      type: array
                      items:
                        type: object
                        required:
                          - author
                          - what
                        properties:
                          author:
                            type: string
                          what:
                            type: string
                    isConfiguration:
                      type: boolean
                      description: Whether the epoch changed any configuration.
                    isUndoable:
                      type: boolean
                      description: An undo may still conflict with a later epoch.
                    undoNeedsCli:
                      type: boolean
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/epochs/{epoch}:
    get:
      summary: Get the map entries that an epoch changed
      parameters:
        - schema:
            type: string
            pattern: ^[0-9]{1,15}$
          in: path
          name: epoch
          required: true
          description: Epoch number.
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - epoch
                  - wallMs
                  - controller
                  - causes
                  - isConfiguration
                  - isUndoable
                  - undoNeedsCli
                  - requests
                  - rowCount
                  - rows
                  - isInverseKept
                properties:
                  epoch:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  wallMs:
                    type: integer
                    description: Milliseconds since 1970-01-01 UTC.
                  controller:
                    type: string
                  causes:
                    type: array
                    items:
                      type: object
                      required:
                        - author
                        - what
                      properties:
                        author:
                          type: string
                        what:
                          type: string
                  isConfiguration:
                    type: boolean
                    description: Whether the epoch changed any configuration.
                  isUndoable:
                    type: boolean
                    description: An undo may still conflict with a later epoch.
                  undoNeedsCli:
                    type: boolean
                  requests:
                    type: array
                    items:
                      type: string
                  rowCount:
                    type: integer
                    description: The number of changed entries; `rows` may omit some.
                  rows:
                    type: array
                    items:
                      type: object
                      required:
                        - kind
                        - what
                        - isIntent
                        - after
                      properties:
                        kind:
                          type: string
                        what:
                          type: string
                        isIntent:
                          type: boolean
                          description: True for configuration, false for observed state.
                        before:
                          type:
                            - object
                            - "null"
                        after:
                          type:
                            - object
                            - "null"
                  isInverseKept:
                    type: boolean
                    description: Whether the undo record is still retained.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/log:
    get:
      summary: Get the cluster log, oldest event first
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - number
                    - wallMs
                    - level
                    - text
                  properties:
                    number:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    wallMs:
                      type: integer
                      description: Milliseconds since 1970-01-01 UTC.
                    level:
                      enum:
                        - info
                        - warn
                        - error
                    text:
                      type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/log/security:
    get:
      summary: Get the security log, oldest event first
      x-audience: admin
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - number
                    - wallMs
                    - level
                    - text
                  properties:
                    number:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    wallMs:
                      type: integer
                      description: Milliseconds since 1970-01-01 UTC.
                    level:
                      enum:
                        - info
                        - warn
                        - error
                    text:
                      type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/znodes:
    get:
      summary: Get a znode
      parameters:
        - schema:
            type: string
            maxLength: 4096
          in: query
          name: path
          required: true
      x-audience: admin
      responses:
        "200":
          description: "`data` holds the first 16 KiB. Parts that the ACL hides are
            omitted, as are more than 10,000 children."
          content:
            application/json:
              schema:
                type: object
                required:
                  - path
                  - version
                  - dataLength
                  - numChildren
                  - createdMs
                  - modifiedMs
                description: "`data` holds the first 16 KiB. Parts that the ACL hides are
                  omitted, as are more than 10,000 children."
                properties:
                  path:
                    type: string
                  version:
                    type: integer
                  dataLength:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  numChildren:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  createdMs:
                    type: integer
                    description: Milliseconds since 1970-01-01 UTC.
                  modifiedMs:
                    type: integer
                    description: Milliseconds since 1970-01-01 UTC.
                  ephemeralOwner:
                    type: string
                  data:
                    type: object
                    required:
                      - encoding
                      - text
                    properties:
                      encoding:
                        enum:
                          - utf8
                          - hex
                      text:
                        type: string
                  acl:
                    type: array
                    items:
                      type: object
                      required:
                        - scheme
                        - id
                        - permissions
                      properties:
                        scheme:
                          type: string
                        id:
                          type: string
                        permissions:
                          type: string
                  children:
                    type: array
                    items:
                      type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/prometheus/targets:
    get:
      summary: List the metrics addresses of all daemons, for Prometheus service
        discovery
      security:
        - prometheusToken: []
      x-audience: prometheus
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required:
                    - targets
                    - labels
                  properties:
                    targets:
                      type: array
                      items:
                        type: string
                        description: The host and port that serve /metrics.
                    labels:
                      type: object
                      required:
                        - daemon
                        - daemon_kind
                        - host
                      properties:
                        daemon:
                          type: string
                        daemon_kind:
                          type: string
                        host:
                          type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/events:
    get:
      summary: Follow the cluster's state
      description: "Each event holds the latest value of one topic: status (as
        /v1/status), osds (as /v1/osds), incidents (as in /v1/health), pgs,
        activity, plan (as /v1/plan), rebuildLimit, spaceLimit, rackTolerance,
        log (the end of /v1/log) or heartbeat. A heartbeat with a problem means
        that the other values are stale. The role user receives only
        heartbeats."
      x-audience: user
      responses:
        "200":
          description: Default Response
          content:
            text/event-stream:
              schema:
                type: string
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
security:
  - apiKey: []
  - signature: []
