package devcluster_test

import (
	"context"
	"fmt"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

// A record is written while the leader is down. A test can use package clustertest to start and stop the cluster.
func Example() {
	cluster, err := devcluster.Start(devcluster.Options{AnyPort: true})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer cluster.Close()
	ctx := context.Background()
	if err := cluster.Ready(ctx); err != nil {
		fmt.Println(err)
		return
	}
	log, err := client.Dial(cluster.Proxy(), nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer log.Close()

	leader, err := cluster.WaitLeader(ctx)
	if err == nil {
		err = leader.Kill()
	}
	if err != nil {
		fmt.Println(err)
		return
	}
	offset, err := log.ProduceOnce(ctx, "order-1", &logv1.Record{Value: []byte("hello")})
	fmt.Println(offset, err)
	// Output: 0 <nil>
}
