package agent

import (
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3"
)

// These aliases let a program name the internal types in this package's signatures.
type (
	// View is the cluster as one node sees it.
	View = replica.View
	// BucketStore is an S3-compatible store.
	BucketStore = s3.Store
	// Admin is the HTTP server for metrics and the admin page.
	Admin = telemetry.Admin
	// AdminOptions configures an Admin.
	AdminOptions = telemetry.AdminOptions
	// Participant is a member's side of the gossip.
	Participant = membership.Participant
)
