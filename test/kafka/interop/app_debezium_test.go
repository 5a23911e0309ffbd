package interop_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/test/harness"
)

const (
	connectPort   = "25183"
	productsTopic = ".public.products"
)

// checkDebezium copies a table's snapshot and its changes into a compacted topic. Then the task's worker stops, and the
// other continues from the settings and offsets in Connect's own topics.
func checkDebezium(a *appTest) {
	db := a.startPostgres()
	db.query("CREATE TABLE products (id int PRIMARY KEY, name text NOT NULL)")
	table := productHistories{}
	var snapshot strings.Builder
	for id := range firstProducts {
		snapshot.WriteString(table.insert(id))
	}
	db.query(snapshot.String())

	connect := a.startConnect()
	connect.configure(a.connectorFor(db))
	out := a.follow(productsTopic)
	out.requireHistories(table, rowAfter)

	session := db.session()
	feed := func(i int) error {
		_, err := fmt.Fprintln(session, table.change(i))
		return err
	}
	for len(connect.workers) > 0 {
		owner := connect.awaitTask()
		a.feedThroughFailover(out, feed)
		out.requireHistories(table, rowAfter)
		require.Equal(a.t, owner, connect.awaitTask(), "the failover has moved the task")
		a.stop(connect.workers[owner], syscall.SIGTERM)
		delete(connect.workers, owner)
	}
	out.requireHistories(table, rowAfter)
	for partition, records := range out.partitions {
		require.NotEmpty(a.t, records, "partition %d", partition)
	}
	a.requireRowsByKey(db, len(table))

	a.manage("set", productsTopic, "-compaction-lag", "0") // the lag has kept every change for the comparison
	a.compact(productsTopic).requireHistories(table.compacted(), rowAfter)
	a.requireRowsByKey(db, len(table))
}

// connectorFor returns the settings of the connector that copies a database.
func (a *appTest) connectorFor(db *postgres) string {
	return fillIn(a.t, "apps/debezium/connector.json", map[string]string{
		"HOST": db.host, "PORT": postgresPort, "PASSWORD": db.password, "TOPIC": topic(a.t),
	})
}

// requireRowsByKey requires that curl reads what PostgreSQL has for each id below count, without naming a partition.
func (a *appTest) requireRowsByKey(db *postgres, count int) {
	rows := db.query(fmt.Sprintf("SELECT row_to_json(p) FROM generate_series(0, %d) n LEFT JOIN products p ON id = n ORDER BY n", count-1))
	for id, row := range strings.Split(rows, "\n")[:count] {
		address := a.url(a.t, productsTopic+"/keys/"+url.PathEscape(productKey(id)))
		response := run(a.t, "", "curl", "-sS", "-w", " %{http_code}", address)
		if row == "" {
			require.Regexp(a.t, `(?s)KEY_NOT_FOUND.* 404$`, response, address)
		} else {
			require.Equal(a.t, row, rowAfter([]byte(strings.TrimSuffix(response, " 200"))), address)
		}
	}
}

// rowAfter returns the new row in a change event. It returns any other value unchanged, such as a tombstone's empty one.
func rowAfter(value []byte) string {
	var event struct {
		Payload struct{ After json.RawMessage }
	}
	if err := json.Unmarshal(value, &event); err != nil || event.Payload.After == nil {
		return string(value)
	}
	return string(event.Payload.After)
}

// productHistories holds the values that each key must get, as rowAfter shows them. Its methods record a change, and
// return the statement that makes it.
type productHistories map[string][]string

// firstProducts is the number of rows in the snapshot.
const firstProducts = 100

func productKey(id int) string { return fmt.Sprintf(`{"id":%d}`, id) }

// change keeps inserting, updating and deleting half of the snapshot's rows, and some more. Since the number of these
// rows is a prime, each meets every kind of change, and some are deleted at any time.
func (h productHistories) change(input int) string {
	id := firstProducts/2 + input%97
	values := h[productKey(id)]
	switch {
	case len(values) == 0 || values[len(values)-1] == "":
		return h.insert(id)
	case input%4 == 0:
		h[productKey(id)] = append(values, "null", "") // an event without a row, and a tombstone
		return fmt.Sprintf("DELETE FROM products WHERE id = %d;", id)
	default:
		return fmt.Sprintf("UPDATE products SET name = '%s' WHERE id = %d;", h.rename(id), id)
	}
}

func (h productHistories) insert(id int) string {
	return fmt.Sprintf("INSERT INTO products VALUES (%d, '%s');", id, h.rename(id))
}

func (h productHistories) rename(id int) (name string) {
	key := productKey(id)
	name = fmt.Sprint("thé ", len(h[key]))
	h[key] = append(h[key], fmt.Sprintf(`{"id":%d,"name":%q}`, id, name))
	return name
}

// compacted returns each key's newest value and its tombstones, which stay for tombstone_age even if they are replaced.
func (h productHistories) compacted() productHistories {
	kept := productHistories{}
	for key, values := range h {
		for i, value := range values {
			if value == "" || i == len(values)-1 {
				kept[key] = append(kept[key], value)
			}
		}
	}
	return kept
}

// connectCluster is distributed Connect with one connector.
type connectCluster struct {
	test    *appTest
	workers map[string]*harness.Process // by the address of their REST API
}

// startConnect starts a worker at each sidecar.
func (a *appTest) startConnect() *connectCluster {
	c := &connectCluster{test: a, workers: map[string]*harness.Process{}}
	for i, broker := range a.sidecars {
		address := net.JoinHostPort(a.Host(111+i), connectPort)
		c.workers[address] = a.launchWorker(broker, address, "")
	}
	for address := range c.workers {
		a.await("the worker is healthy", func() error {
			_, err := c.curl("http://" + address + "/health")
			return err
		})
	}
	return c
}

// launchWorker starts a worker, whose REST API has the address. more has further lines for its settings, and options
// are for its JVM.
func (a *appTest) launchWorker(broker, address, more string, options ...string) *harness.Process {
	settings := fillIn(a.t, "apps/debezium/worker.properties", map[string]string{
		"BROKER": broker, "ADDRESS": address, "TOPIC": topic(a.t), "PLUGINS": tools + "debezium",
	})
	return a.launchJava("connect", append(options, "org.apache.kafka.connect.cli.ConnectDistributed", writeFile(a.t, settings+more))...)
}

func (c *connectCluster) curl(args ...string) ([]byte, error) {
	output, err := exec.CommandContext(c.test.t.Context(), "curl", append(args, "-sS", "--fail-with-body", "-m", "100")...).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, output)
	}
	return output, nil
}

func (c *connectCluster) connectorURL() string {
	return "http://" + slices.Sorted(maps.Keys(c.workers))[0] + "/connectors/products"
}

// configure tries again, since Connect refuses changes while it rebalances.
func (c *connectCluster) configure(settings string) {
	c.test.await("Connect accepts the connector", func() error {
		_, err := c.curl("-X", "PUT", "--json", settings, c.connectorURL()+"/config")
		return err
	})
}

// awaitTask returns the worker that runs the connector's only task.
func (c *connectCluster) awaitTask() (address string) {
	c.test.await("the task runs", func() error {
		text, err := c.curl(c.connectorURL() + "/status")
		if err != nil {
			return err
		}
		var status struct {
			Tasks []struct {
				State  string
				Worker string `json:"worker_id"`
			}
		}
		require.NoError(c.test.t, json.Unmarshal(text, &status))
		for _, task := range status.Tasks {
			if task.State == "RUNNING" && c.workers[task.Worker] != nil {
				address = task.Worker
				return nil
			}
		}
		return fmt.Errorf("its status is %s", text)
	})
	return address
}
