package interop_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil"
)

// tap relays connections to a broker, and notes the codecs of the batches. A client that dislikes the broker's
// versions silently stops compressing, which the stored records do not show. It can also delay a request.
type tap struct {
	address string
	seen    sync.Map // the keys are codecUse
	plans   sync.Map // the keys are *withholding
}

type codecUse struct{ topic, codec string }

func startTap(t *testing.T, broker string) *tap {
	t.Helper()
	listener := testutil.Listen(t)
	p := &tap{address: listener.Addr().String()}
	var relays sync.WaitGroup
	relays.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			relays.Go(func() { assert.NoError(t, p.relay(conn, broker)) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		relays.Wait()
	})
	return p
}

func (p *tap) hasSeen(topic, codec string) bool {
	_, ok := p.seen.Load(codecUse{topic, codec})
	return ok
}

// withholding is the plan to delay one request.
type withholding struct {
	key   kmsg.Key
	id    []byte
	taken chan heldRequest
}

// heldRequest has yet to be sent on a connection to the broker, whose client has lost it.
type heldRequest struct {
	frame    []byte
	upstream net.Conn
	answered chan struct{}
}

// withhold keeps the next request of a kind that names a transactional id, and closes its client's connection. release delivers
// it, and waits for the response.
func (p *tap) withhold(key kmsg.Key, id string) (release func() error) {
	plan := &withholding{key, []byte(id), make(chan heldRequest, 1)}
	p.plans.Store(plan, true)
	return func() error {
		if len(plan.taken) == 0 {
			return errors.New("the client has sent no such request")
		}
		held := <-plan.taken
		defer held.upstream.Close()
		_, err := held.upstream.Write(held.frame)
		<-held.answered
		return err
	}
}

// takePlan returns the plan that withholds a request, or nil.
func (p *tap) takePlan(request []byte) *withholding {
	for key := range p.plans.Range {
		plan := key.(*withholding)
		if int16(binary.BigEndian.Uint16(request)) == plan.key.Int16() && bytes.Contains(request, plan.id) {
			p.plans.Delete(plan)
			return plan
		}
	}
	return nil
}

// relay runs until either side closes its connection.
func (p *tap) relay(conn net.Conn, broker string) error {
	defer conn.Close()
	upstream, err := net.Dial("tcp", broker)
	if err != nil {
		return err
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(conn, upstream) // after a withheld request, it ends with the response, which it cannot pass on
		conn.Close()
	}()
	for {
		frame, err := readFrame(conn)
		if err != nil {
			upstream.Close()
			<-ended
			return nil
		}
		if plan := p.takePlan(frame[4:]); plan != nil {
			plan.taken <- heldRequest{frame, upstream, ended}
			return nil
		}
		_, _ = upstream.Write(frame) // after an error, the goroutine closes conn
		if err := p.note(frame[4:]); err != nil {
			upstream.Close()
			return err
		}
	}
}

// readFrame returns a request with its size.
func readFrame(conn net.Conn) ([]byte, error) {
	frame := make([]byte, 4)
	if _, err := io.ReadFull(conn, frame); err != nil {
		return nil, err
	}
	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
	_, err := io.ReadFull(conn, frame[4:])
	return frame, err
}

func (p *tap) note(frame []byte) error {
	const codecBits = 0b111
	header := kbin.Reader{Src: frame}
	if header.Int16() != kmsg.Produce.Int16() {
		return nil
	}
	req := kmsg.ProduceRequest{Version: header.Int16()}
	header.Int32()          // the correlation id
	header.NullableString() // the client id
	if req.IsFlexible() {
		kmsg.SkipTags(&header)
	}
	if err := req.ReadFrom(header.Src); err != nil {
		return err
	}
	for _, written := range req.Topics {
		for _, partition := range written.Partitions {
			var batch kmsg.RecordBatch
			if err := batch.ReadFrom(partition.Records); err != nil {
				return err
			}
			p.seen.Store(codecUse{written.Topic, allCodecs[batch.Attributes&codecBits]}, true)
		}
	}
	return nil
}
