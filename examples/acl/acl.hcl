# Add this block to the configuration of every node to enable access control.
acl {
  policy = "/etc/logd/policy.csv"
  # model = "/etc/logd/model.conf" # a casbin model of your own
  # consumer_names = "enforce" # also the names that no rule claims need consume.group
}
