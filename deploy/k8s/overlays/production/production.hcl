# Retention deletes the oldest records first. Without this block the cluster keeps all
# records, and refuses produces when disk space runs out.
retain {
  age  = "168h"
  size = "70GiB"
}
