openapi: 3.1.0
info:
  title: Kelp admin API
  version: "1"
  description: Manage users and quotas, and query buckets, usage, health and
    metrics. Sign each request with AWS Signature Version 4 for the service s3,
    as a user with the admin flag.
components:
  securitySchemes:
    signature:
      type: apiKey
      in: header
      name: authorization
      description: AWS4-HMAC-SHA256, with the body's SHA-256 in x-amz-content-sha256
  schemas:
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
    User:
      type: object
      required:
        - name
        - id
        - displayName
        - email
        - tenant
        - isAdmin
        - isSuspended
        - keys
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
        isAdmin:
          type: boolean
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
        bucketsMax:
          type: integer
          minimum: 0
          maximum: 9007199254740991
        quota:
          type: object
          properties:
            bytesMax:
              type: integer
              minimum: 0
              maximum: 9007199254740991
            objectsMax:
              type: integer
              minimum: 0
              maximum: 9007199254740991
          additionalProperties: false
          description: Limits on the total of all the user's buckets. An omitted limit
            means unlimited.
        createdMs:
          type: integer
          description: Milliseconds since 1970-01-01 UTC.
paths:
  /v1/openapi.json:
    get:
      summary: Get this OpenAPI document
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                additionalProperties: true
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
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                accessKey:
                  type: string
                  description: Generated if omitted.
                secretKey:
                  type: string
                  description: Generated if omitted.
              additionalProperties: false
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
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
      responses:
        "204":
          description: Done.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/users:
    get:
      summary: List users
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
                isAdmin:
                  type: boolean
                isSuspended:
                  type: boolean
                bucketsMax:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                quota:
                  type: object
                  properties:
                    bytesMax:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    objectsMax:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                  additionalProperties: false
                  description: Limits on the total of all the user's buckets. An omitted limit
                    means unlimited.
                accessKey:
                  type: string
                  description: Generated if omitted.
                secretKey:
                  type: string
                  description: Generated if omitted.
              additionalProperties: false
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
                  - isAdmin
                  - isSuspended
                  - keys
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
                  isAdmin:
                    type: boolean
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
                  bucketsMax:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  quota:
                    type: object
                    properties:
                      bytesMax:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      objectsMax:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                    additionalProperties: false
                    description: Limits on the total of all the user's buckets. An omitted limit
                      means unlimited.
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
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                displayName:
                  type: string
                email:
                  type: string
                isAdmin:
                  type: boolean
                isSuspended:
                  type: boolean
                bucketsMax:
                  type: integer
                  minimum: 0
                  maximum: 9007199254740991
                quota:
                  type: object
                  properties:
                    bytesMax:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    objectsMax:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                  additionalProperties: false
                  description: Limits on the total of all the user's buckets. An omitted limit
                    means unlimited.
              additionalProperties: false
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: User name or ID.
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
      responses:
        "204":
          description: Done.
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
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/buckets:
    get:
      summary: List all buckets, in unspecified order
      description: A page can be empty even if more pages follow.
      parameters:
        - schema:
            type: string
            pattern: ^(\d{1,9})\.((?:[0-9a-f]{2})*)$
          in: query
          name: after
          required: false
          description: The `next` value of the previous page.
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
                      properties:
                        tenant:
                          type: string
                        name:
                          type: string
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
      summary: Get a bucket and its usage
      parameters:
        - schema:
            type: string
            default: ""
          in: query
          name: tenant
          required: true
        - schema:
            type: string
          in: path
          name: bucket
          required: true
      responses:
        "200":
          description: Default Response
          content:
            application/json:
              schema:
                type: object
                required:
                  - tenant
                  - name
                  - owner
                  - createdMs
                  - versioning
                  - usage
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
                  usage:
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
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/health:
    get:
      summary: Get cluster health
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
                      required:
                        - code
                        - severity
                        - summary
                        - explanation
                        - command
                        - count
                        - details
                        - isMuted
                      properties:
                        code:
                          type: string
                        severity:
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
                          description: A command that fixes or diagnoses the problem.
                        count:
                          type: number
                        details:
                          type: array
                          items:
                            type: string
                        isMuted:
                          type: boolean
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/metrics:
    get:
      summary: Get the metrics of this gateway in Prometheus format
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
security:
  - signature: []
