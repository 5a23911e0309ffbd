version: v2
modules:
  - path: pkg/api
  - path: internal/wire
lint:
  use:
    - STANDARD
  except:
    # The service and the shapes of its methods are those of the book whose
    # clients must run unchanged, and node.v1 follows it: FetchTopic and
    # FetchTopicStream take the same request.
    - SERVICE_SUFFIX
    - RPC_REQUEST_RESPONSE_UNIQUE
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
# make promises compares pkg/api with the last release. The FILE rules protect the wire format, the
# JSON names and the code that users have generated. make upgrade tests node.v1, which only our own programs speak.
breaking:
  use:
    - FILE
