# With the values of logd.hcl, the first three pods would form a second cluster if they lost
# their volumes.
bootstrap_expect = 5
retry_join       = ["logd-0.logd:8401", "logd-1.logd:8401", "logd-2.logd:8401", "logd-3.logd:8401", "logd-4.logd:8401"]
