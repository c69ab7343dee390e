openapi: 3.1.0
info:
  title: Kelp admin API
  version: "1"
  description: Users, buckets, usage, quotas, health and metrics. Each request is
    signed by AWS Signature Version 4 for the service s3, by a user with the
    admin flag.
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
          description: What S3 shows as an owner.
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
          description: Of all buckets together; what is not there is not limited.
        createdMs:
          type: integer
          description: Milliseconds since 1970-01-01 UTC.
paths:
  /v1/openapi.json:
    get:
      summary: Show this document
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
      summary: Give a user a further key
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                accessKey:
                  type: string
                  description: Made up if it is not given.
                secretKey:
                  type: string
                  description: Made up if it is not given.
              additionalProperties: false
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: Its name or id.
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
      summary: "Take a key back: from now on it opens nothing"
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: Its name or id.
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
      summary: Make a user with a key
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
                  description: Allow the id of a removed user, and inherit its buckets.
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
                  description: Of all buckets together; what is not there is not limited.
                accessKey:
                  type: string
                  description: Made up if it is not given.
                secretKey:
                  type: string
                  description: Made up if it is not given.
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
                    description: What S3 shows as an owner.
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
                    description: Of all buckets together; what is not there is not limited.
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
      summary: Show a user
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: Its name or id.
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
      summary: Change a user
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
                  description: Of all buckets together; what is not there is not limited.
              additionalProperties: false
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: Its name or id.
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
      summary: Remove a user and all its keys, and leave its buckets to nobody
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: Its name or id.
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
      summary: Say what all buckets of a user hold together
      parameters:
        - schema:
            type: string
          in: path
          name: user
          required: true
          description: Its name or id.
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
      summary: List buckets, in no order that means anything
      description: A page can be empty although there is a next one.
      parameters:
        - schema:
            type: string
            pattern: ^(\d{1,9})\.((?:[0-9a-f]{2})*)$
          in: query
          name: after
          required: false
          description: What the page before said is next.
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
                    description: Asks for the next page, as ?after=.
        default:
          description: Default Response
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
  /v1/buckets/{bucket}:
    get:
      summary: Show a bucket, and what all its versions hold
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
      summary: Say what is wrong with the cluster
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
                          description: What helps, or shows what does.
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
      summary: Show metrics of the process that answers, as Prometheus reads them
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
