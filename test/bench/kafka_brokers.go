package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/test/harness"
)

const brokerPort, controllerPort = ":9092", ":9093"

// defaultJVM has the heap and the collector of Kafka's start script.
const defaultJVM = "-Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent"

const brokerConfig = `process.roles=broker,controller
node.id=%d
listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.listener.names=CONTROLLER
controller.quorum.voters=%s
log.dirs=%s
min.insync.replicas=2
auto.create.topics.enable=false
# The kernel sizes the socket buffers, as it does for logd.
socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
replica.socket.receive.buffer.bytes=-1
replica.fetch.max.bytes=8388608
# A follower that asks for a new topic too early would otherwise pause for a second.
replica.fetch.backoff.ms=100
# A deleted topic leaves the disk at once, and not during a later measurement.
log.segment.delete.delay.ms=200
log.initial.task.delay.ms=1000
# Fifty idle partitions would slow down the replication of all later loads.
transaction.state.log.num.partitions=3
%s
`

// brokers is three Kafka brokers, which are also the controllers.
type brokers struct {
	dir   string
	seeds []string
	nodes []*harness.Process
}

// newBrokers prepares a cluster that lasts until the end of the scope.
func (b *bench) newBrokers(ctx context.Context) *brokers {
	if len(must(filepath.Glob(filepath.Join(b.jars, "kafka_2*.jar")))) == 0 {
		check(fmt.Errorf("-jars: %s has no Kafka; run make bench-kafka, or pass -targets %s,%s", b.jars, logproxy, listener))
	}
	subnet := must(harness.ReserveSubnet())
	b.cleanup(func() error { subnet.Close(); return nil })
	k := &brokers{dir: b.tempDir(b.dir)}
	b.cleanup(k.kill)
	java := []string{"-XX:-UsePerfData", "-Djava.io.tmpdir=" + k.dir, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", filepath.Join(b.jars, "*")}
	var voters, configs []string
	for id := 1; id <= 3; id++ {
		k.seeds = append(k.seeds, subnet.Host(id)+brokerPort)
		voters = append(voters, fmt.Sprint(id, "@", subnet.Host(id), controllerPort))
	}
	settings := strings.Join(strings.Fields(b.brokerSettings), "\n")
	for i, seed := range k.seeds {
		name := fmt.Sprint("broker", i+1)
		dir := filepath.Join(k.dir, name)
		config := dir + ".properties"
		check(os.WriteFile(config, fmt.Appendf(nil, brokerConfig, i+1, seed, subnet.Host(i+1)+controllerPort, strings.Join(voters, ","), dir, settings), 0o600))
		configs = append(configs, config)
		args := slices.Concat(strings.Fields(b.jvm), java, []string{"kafka.Kafka", config})
		k.nodes = append(k.nodes, &harness.Process{Name: name, Path: "java", Args: args, Log: dir + ".log"})
	}
	check(parallel(ctx, len(configs), func(ctx context.Context, i int) error {
		tool := []string{"-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format", "-t", "bG9nZC1rYWZrYS1iZW5jaA", "-c", configs[i]}
		if out, err := exec.CommandContext(ctx, "java", slices.Concat(java, tool)...).CombinedOutput(); err != nil {
			return fmt.Errorf("format a broker's folder: %w: %.2000s", err, out)
		}
		return nil
	}))
	return k
}

// start returns when all brokers serve.
func (k *brokers) start(ctx context.Context) {
	for _, n := range k.nodes {
		check(n.Start())
	}
	p := kafkaProtocol{seeds: k.seeds}
	c := must(p.connect())
	defer c.Close()
	check(harness.Within(ctx, hangTimeout, "the brokers", func() error {
		k.checkRunning()
		return p.checkReplicas(ctx, c, nil)
	}))
}

func (k *brokers) checkRunning() {
	for _, n := range k.nodes {
		if !n.IsRunning() {
			check(n.Close()) // the error has the end of its log
		}
	}
}

func (k *brokers) kill() error {
	return parallel(context.Background(), len(k.nodes), func(_ context.Context, i int) error {
		if !k.nodes[i].IsRunning() {
			return nil
		}
		return k.nodes[i].Kill()
	})
}

func (k *brokers) system(name string) *system {
	p := kafkaProtocol{seeds: k.seeds}
	if name == kafkaFsync {
		p.settings = []kmsg.CreateTopicsRequestTopicConfig{{Name: "flush.messages", Value: new("1")}}
	}
	return &system{name, k, p}
}

func (k *brokers) processes(context.Context) target {
	k.checkRunning()
	return target{nodes: k.nodes}
}

// drop returns when the topics have left the disk.
func (k *brokers) drop(ctx context.Context, topics []string) error {
	if err := (kafkaProtocol{seeds: k.seeds}).deleteTopics(ctx, topics); err != nil {
		return err
	}
	return harness.Within(ctx, hangTimeout, "the deletion of topics", func() error {
		for _, topic := range topics {
			if left := must(filepath.Glob(filepath.Join(k.dir, "*", topic+"-*"))); len(left) > 0 {
				return fmt.Errorf("%s is left", left[0])
			}
		}
		return nil
	})
}

// finish writes out what brokers without fsync have left in the page cache.
func (k *brokers) finish(ctx context.Context) error { return syncDisk(ctx, k.dir) }

func (k *brokers) freeSpace(ctx context.Context) error { return syncDisk(ctx, k.dir) }

// warmBrokers starts brokers, and runs every kind of load on them for -warm. Three JVMs on a small machine compile for
// minutes. The JIT counts calls, so small requests get most of the time.
func (b *bench) warmBrokers(ctx context.Context) *brokers {
	k := b.newBrokers(ctx)
	k.start(ctx)
	names := slices.DeleteFunc(b.systemNames(), func(name string) bool { return !isKafka(name) })
	loads := []workload{
		b.oneStream(newValues(small), false), b.singleProduces(1, 1, 1), b.oneStream(newValues(large), true), b.singleProduces(64, 8, 1),
		b.batchProduces(), b.deliveries(), b.oneStream(newValues(large), false), b.singleProduces(64, 8, 12),
	}
	length := time.Duration(b.scaled(int(b.warm)))
	begun := time.Now()
	for turn := 0; time.Since(begun) < length; turn++ {
		s := k.system(names[turn%len(names)])
		w := loads[turn/len(names)%len(loads)]
		d := length / 40
		if w.isBulk {
			d /= 10
		}
		b.measure(ctx, "warm-up of "+s.name, func() figures { return b.runWorkload(ctx, s, w, d) })
		if !w.isBulk {
			b.runTransactions(ctx, s, 16, d/2)
		}
	}
	fmt.Printf("\nKafka has warmed up for %s, and its JIT has taken %s of CPU time.\n", time.Since(begun).Round(time.Second), jitCPU(k.nodes).Round(time.Second))
	return k
}
