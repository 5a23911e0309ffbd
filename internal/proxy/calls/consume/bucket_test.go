package consume_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestReadsOutlastASlowBucketAndReportAnOutage(t *testing.T) {
	for _, state := range []apierr.BucketState{apierr.BucketSlow, apierr.BucketFailing} {
		testutil.Bubble(t, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a")
			c.Lead("a")
			c.Fill(1)
			a, back := c.Nodes["a"], time.Now().Add(15*time.Second)
			a.Set(func() {
				a.OnFetch = func(req *nodev1.FetchRequest) error {
					if req.MinPosition > 1 || time.Now().After(back) {
						return nil
					}
					return apierr.Overloaded{Why: "s3://b", Bucket: state}
				}
			})
			p, ctx := forwardtest.NewProxy(t, c, nil), forwardtest.Context(t, time.Minute)
			tail := tailFrom(t, p, ctx, 0)
			_, readErr := p.Consume(ctx, new(logv1.ConsumeRequest))
			_, streamErr := tail.Recv()
			for _, err := range []error{readErr, streamErr} {
				if state == apierr.BucketSlow {
					require.NoError(t, err)
				} else {
					require.ErrorContains(t, err, "s3://b")
					require.Equal(t, apierr.ReasonOverloaded, apierr.ReasonOf(err))
				}
			}
		})
	}
}
