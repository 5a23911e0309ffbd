package call

import (
	"context"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// A call that works on one partition may have a bare name only while its topic has no others (KF10). Its Caller remembers that
// name, and the call ends wherever a revoked permission ends it: in Recheck, and in the Supervisor's streams and long polls.

// ForPartition returns the caller of a call that works on one partition, and the row that the request's name stands for.
func (c Caller) ForPartition(name string) (_ Caller, row string) {
	row, namesPartition := record.ResolveTopic(name)
	if !namesPartition {
		c.bareTopic = row
	}
	return c, row
}

// ForAllPartitions undoes ForPartition, for a call that goes on when its topic grows.
func (c Caller) ForAllPartitions() Caller {
	c.bareTopic = ""
	return c
}

// PermitPartition is Permit, ForPartition and CheckPartition.
func (c Caller) PermitPartition(name string) (_ Caller, row string, _ error) {
	c, err := c.Permit(name)
	if err != nil {
		return c, "", err
	}
	c, row = c.ForPartition(name)
	return c, row, c.CheckPartition()
}

// CheckPartition returns a *catalog.PartitionedError if ForPartition got the bare name of a topic that now has several.
func (c Caller) CheckPartition() error {
	if c.bareTopic != "" && c.guard.catalog.Partitions(c.bareTopic) > 1 {
		return &catalog.PartitionedError{Topic: c.bareTopic}
	}
	return nil
}

// UntilPartitioned returns a context that ends with the error of CheckPartition as its cause.
func (c Caller) UntilPartitioned(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.bareTopic == "" {
		return ctx, func() {}
	}
	return c.guard.catalog.WhileUnpartitioned(ctx, c.bareTopic)
}
