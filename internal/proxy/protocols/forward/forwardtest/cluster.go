package forwardtest

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/routing/route"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/balance"
)

// ClusterID is the uuid of the cluster.
const ClusterID = "6f2c9f2e-0e6b-4b4e-9a57-0d4f1f7a7b11"

// Cluster is a log, and the nodes that serve it.
type Cluster struct {
	t      testing.TB
	Holder route.Holder // has the table that proxies use
	Nodes  map[string]*Node
	Order  []string // the ids of the nodes in the table

	Mu        sync.Mutex
	Leader    string // id of the node that leads; guarded by Mu, as are those below
	Local     string // the node in the proxies' zone; empty: none
	term      uint64
	Records   [][]byte      // the records of all topics, encoded, by position
	Grew      chan struct{} // closed and replaced when Records grows
	Producers map[string]*Producer
	seen      map[string][]byte // (producer, epoch, sequence) → the batch, which must never change
	Batches   []int             // the number of records of each batch, as appended
	Lowest    uint64            // the oldest offset of the default topic that nodes serve

	RefusalEndsStream bool // a planted bug: the refusal of a part ends the Append stream
	topics            map[string]*topic
	lastID            uint64
	namedPositions    []uint64 // the positions of the records outside the default topic
	deleted           map[string]bool
	refused           map[string]error           // by topic
	groups            map[string]rememberedGroup // by first topic and request id
	finished          map[string]bool            // the inputs that have an output, by their Done token
}

// Producer is what the log knows of a producer id.
type Producer struct {
	Epoch uint32
	Next  uint64                   // the next sequence number
	Last  []*nodev1.AppendResponse // the responses to the most recently appended batches
}

// Node is a node of a Cluster. The hooks run on the goroutines of its handlers.
type Node struct {
	nodev1.UnimplementedNodeServer
	c     *Cluster
	id    string
	conn  *grpc.ClientConn
	Stop  func()
	calls chan *Call // for Next

	inflight atomic.Int64
	Answers  atomic.Int64 // calls of Answered
	Sent     atomic.Int64 // the result of Received, which only tests change

	Mu          sync.Mutex
	dead        chan struct{}                       // closed: calls fail as with a broken connection
	frozen      chan struct{}                       // not nil: calls make no progress until it is closed
	Lag         uint64                              // records that it lacks; guarded by Mu, like this whole group
	Lowest      uint64                              // the oldest offset that it serves, if that is above the Cluster's
	MaxRecord   int                                 // the largest record, in bytes; 0: no limit
	OnStream    func(principal string) <-chan error // an error on the returned channel ends the Append stream; may be nil
	OnAppend    func(*nodev1.AppendRequest) error   // before a batch is appended
	OnAcked     func(*nodev1.AppendRequest) error   // after it was appended, before the response
	OnFetch     func(*nodev1.FetchRequest) error
	OnBatch     func(*nodev1.Batch) *nodev1.Batch // returns what a FetchTopicStream sends; nil breaks the stream
	NoHeartbeat bool
	PassesTails bool          // the test responds to streams of fetches, through Next
	tailsEnd    *endSignal    // ends the open FetchTopicStreams
	Metadata    []metadata.MD // the metadata of each call
	Fetches     []*nodev1.FetchRequest
	Appends     int // batches received
	Streams     int // Append streams opened
}

// endSignal is a signal that makes FetchTopicStreams end with a given error.
type endSignal struct {
	done chan struct{}
	err  error // set before done is closed
}

func newEndSignal() *endSignal { return &endSignal{done: make(chan struct{})} }

// ErrCut is the error of calls to a dead node.
var ErrCut = status.Error(codes.Unavailable, "connection cut")

// NewCluster returns a cluster without a leader. It stops with the test.
func NewCluster(t testing.TB, ids ...string) *Cluster {
	c := &Cluster{
		t: t, Nodes: map[string]*Node{}, Order: ids, Grew: make(chan struct{}),
		Producers: map[string]*Producer{}, seen: map[string][]byte{},
		topics: map[string]*topic{defaultTopic: {id: defaultTopicID}}, lastID: defaultTopicID,
		deleted: map[string]bool{}, refused: map[string]error{}, groups: map[string]rememberedGroup{}, finished: map[string]bool{},
	}
	for _, id := range ids {
		n := &Node{c: c, id: id, dead: make(chan struct{}), tailsEnd: newEndSignal(), calls: make(chan *Call)}
		lis := bufconn.Listen(pipeBytes)
		// Real nodes have fixed windows too. gRPC's own grow with the timing, and so would the batches that a proxy can send.
		s := grpc.NewServer(grpc.UnknownServiceHandler(n.handleUnknownMethod), grpc.StaticStreamWindowSize(1<<20), grpc.StaticConnWindowSize(4<<20))
		desc := nodev1.Node_ServiceDesc
		desc.Methods = slices.DeleteFunc(slices.Clone(desc.Methods), func(m grpc.MethodDesc) bool { return m.MethodName == "Finish" })
		s.RegisterService(&desc, n)
		go func() { _ = s.Serve(lis) }()
		conn, err := grpc.NewClient("passthrough:///"+id, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }))
		require.NoError(t, err)
		n.conn = conn
		n.Stop = sync.OnceFunc(func() { n.Kill(); n.Thaw(); _ = conn.Close(); s.Stop() })
		t.Cleanup(n.Stop)
		c.Nodes[id] = n
	}
	c.Publish()
	return c
}

// These make a Node a route.Upstream.

func (n *Node) ID() string                     { return n.id }
func (n *Node) InFlight() int64                { return n.inflight.Load() }
func (n *Node) Addr() string                   { return n.id + ":8400" }
func (n *Node) Conn() grpc.ClientConnInterface { return n.conn }
func (n *Node) Received() int64                { return n.Sent.Load() }
func (n *Node) Answered()                      { n.Answers.Add(1) }

func (n *Node) Acquire() func() {
	n.inflight.Add(1)
	return sync.OnceFunc(func() { n.inflight.Add(-1) })
}

// Set runs fn with Mu held, to change the node while it serves.
func (n *Node) Set(fn func()) { n.Mu.Lock(); defer n.Mu.Unlock(); fn() }

// Kill breaks all calls to the node, until Revive.
func (n *Node) Kill() {
	n.Set(func() {
		select {
		case <-n.dead:
		default:
			close(n.dead)
		}
	})
}

// Revive undoes Kill.
func (n *Node) Revive() { n.Set(func() { n.dead = make(chan struct{}) }) }

// Freeze stops the progress of all calls to the node, until Thaw.
func (n *Node) Freeze() { n.Set(func() { n.frozen = make(chan struct{}) }) }

// Thaw undoes Freeze.
func (n *Node) Thaw() {
	n.Set(func() {
		if n.frozen != nil {
			close(n.frozen)
			n.frozen = nil
		}
	})
}

// EndTails ends the open FetchTopicStreams with err; nil is a clean end.
func (n *Node) EndTails(err error) {
	n.Set(func() {
		n.tailsEnd.err = err
		close(n.tailsEnd.done)
		n.tailsEnd = newEndSignal()
	})
}

// checkAlive waits while the node is frozen, and fails when it is dead.
func (n *Node) checkAlive(ctx context.Context) error {
	n.Mu.Lock()
	dead, frozen := n.dead, n.frozen
	n.Mu.Unlock()
	if frozen != nil {
		select {
		case <-frozen:
		case <-dead:
		case <-ctx.Done():
		}
	}
	select {
	case <-dead:
		return ErrCut
	default:
		return ctx.Err()
	}
}

// Elect makes id the leader of a new term, without telling the proxy.
func (c *Cluster) Elect(id string) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.Leader = id
	c.term++
}

// Publish tells proxies which node leads.
func (c *Cluster) Publish() {
	c.Mu.Lock()
	s := route.Spec{ClusterID: ClusterID, Term: c.term, Nodes: map[string]route.Upstream{}, Policy: balance.NewRoundRobin()}
	for _, id := range c.Order {
		s.Nodes[id] = c.Nodes[id]
		if id == c.Leader {
			s.Leader = c.Nodes[id]
		} else {
			s.Followers = append(s.Followers, c.Nodes[id])
			if id == c.Local {
				s.Local = append(s.Local, c.Nodes[id])
			}
		}
	}
	c.Mu.Unlock()
	c.Holder.Publish(route.New(s))
}

// Lead makes id the leader of a new term, and tells proxies.
func (c *Cluster) Lead(id string) { c.Elect(id); c.Publish() }

// Fill puts n records into the default topic, record i with value "v<i>".
func (c *Cluster) Fill(n int) { c.FillTopic(defaultTopic, n) }

// Values returns the values in the default topic.
func (c *Cluster) Values() []string { return c.TopicValues(defaultTopic) }

// FillBig puts n records with BigValue into the log.
func (c *Cluster) FillBig(n, size int) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	for range n {
		raw, err := proto.Marshal(&logv1.Record{Value: BigValue(c.next(defaultTopic), size)})
		require.NoError(c.t, err)
		c.Records = append(c.Records, raw)
	}
	c.wake()
}

// BigValue returns size bytes that begin with offset.
func BigValue(offset uint64, size int) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 0, size), offset)[:size]
}
