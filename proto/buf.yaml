# The settings of buf (https://buf.build/docs/configuration/v2/buf-yaml/). `make verify` runs `buf lint`, and `buf breaking` against
# released.binpb, which describes the files of the last release.
version: v2
modules:
  - path: proto
    # Google's files are for users of other tools. With buf, depend on buf.build/googleapis/googleapis instead.
    excludes:
      - proto/google

lint:
  use:
    - STANDARD
    # docs/grpc-reference.md is generated from the comments.
    - COMMENTS
  # All exceptions are listed here by file, so that a new file gets every rule. Don't add a file.
  disallow_comment_ignores: true
  ignore_only:
    # The reference leaves out the protocol between members and the stored records.
    COMMENTS:
      - proto/coffer/internal
    # The names of released services are in the path of every call.
    SERVICE_SUFFIX:
      - proto/coffer/internal/v1/backup.proto
      - proto/coffer/internal/v1/members.proto
      - proto/coffer/internal/v1/raft.proto
      - proto/coffer/v1/admin.proto
      - proto/coffer/v1/backups.proto
      - proto/coffer/v1/documents.proto
      - proto/coffer/v1/key_admin.proto
      - proto/coffer/v1/kms_access.proto
      - proto/coffer/v1/monitoring.proto
      - proto/coffer/v1/tenant_lifecycle.proto
      - proto/coffer/v1/tenants.proto
    # Released enums have a default with a meaning, such as READ_CONCERN_LINEARIZABLE, whose name is in generated code and in JSON.
    ENUM_ZERO_VALUE_SUFFIX:
      - proto/coffer/internal/v1/archive.proto
      - proto/coffer/internal/v1/events.proto
      - proto/coffer/internal/v1/members.proto
      - proto/coffer/internal/v1/record.proto
      - proto/coffer/internal/v1/users.proto
      - proto/coffer/v1/backups.proto
      - proto/coffer/v1/documents.proto
      - proto/coffer/v1/tenants.proto
    # Released calls take or return a resource itself, such as Tenant, or share a message. Generated code has these names.
    RPC_REQUEST_RESPONSE_UNIQUE:
      - proto/coffer/internal/v1/members.proto
      - proto/coffer/internal/v1/raft.proto
      - proto/coffer/v1/admin.proto
      - proto/coffer/v1/backups.proto
      - proto/coffer/v1/documents.proto
      - proto/coffer/v1/key_admin.proto
      - proto/coffer/v1/kms_access.proto
      - proto/coffer/v1/tenant_lifecycle.proto
      - proto/coffer/v1/tenants.proto
    RPC_REQUEST_STANDARD_NAME:
      - proto/coffer/internal/v1/members.proto
      - proto/coffer/internal/v1/raft.proto
      - proto/coffer/v1/tenant_lifecycle.proto
    RPC_RESPONSE_STANDARD_NAME:
      - proto/coffer/internal/v1/members.proto
      - proto/coffer/internal/v1/raft.proto
      - proto/coffer/v1/backups.proto
      - proto/coffer/v1/documents.proto
      - proto/coffer/v1/kms_access.proto
      - proto/coffer/v1/tenant_lifecycle.proto
      - proto/coffer/v1/tenants.proto

breaking:
  # FILE keeps generated code compatible, and WIRE the encoded bytes.
  use:
    - FILE
    - WIRE
  ignore_only:
    # Internal messages are stored, and exchanged with older members, but only Coffer generates code from them. So their fields and
    # values can be renamed, or be removed if the number is reserved. The rules of WIRE apply to them in full.
    ENUM_VALUE_NO_DELETE: [proto/coffer/internal]
    ENUM_VALUE_SAME_JSON_NAME: [proto/coffer/internal]
    ENUM_VALUE_SAME_NAME: [proto/coffer/internal]
    FIELD_NO_DELETE: [proto/coffer/internal]
    FIELD_SAME_CARDINALITY: [proto/coffer/internal]
    FIELD_SAME_JSON_NAME: [proto/coffer/internal]
    FIELD_SAME_NAME: [proto/coffer/internal]
    FIELD_SAME_TYPE: [proto/coffer/internal]
    # Until the next release: `make record-api` deletes this comment and all that follows it.
    # The call `Raft/Snapshot` and its messages are gone. The last release needs that call only for members of 0.2.0 and earlier.
    # `Members/SendImage` and its messages are gone too: a repair is a copy of one database.
    RPC_NO_DELETE: [proto/coffer/internal/v1/members.proto, proto/coffer/internal/v1/raft.proto]
    MESSAGE_NO_DELETE:
      - proto/coffer/internal/v1/raft.proto
      - proto/coffer/internal/v1/record.proto
      - proto/coffer/internal/v1/tenant.proto
