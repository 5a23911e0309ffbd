package packer

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/store/pack"
)

// A connection carries one call. Both sides send messages of package row, each after its length as a u32.
//
//	caller  request
//	peer    an empty message every keepAlive while it works | response | for opFetch, the file
const (
	opFetch = iota + 1
	opConfirm
	opStatus
	opFlush
	opFiles
	opBackup // no part of opStatus, since an older leader refuses a response with an unknown field
	opOriginals

	keepAlive   = 2 * time.Second
	idleTimeout = 10 * time.Second
	maxMessage  = 16 << 20
	maxFiles    = 1 << 20 // their numbers fit in a message
	// maxListed is the most missing files that a Status lists.
	maxListed = 1024
)

type request struct {
	op       uint8
	file     manifest.File // opFiles: only the number, which is the last of the newest manifest that the caller knows
	swap     manifest.Swap
	applied  uint64 // opConfirm: the leader's rules were no newer than this entry
	isUrgent bool
	bad      []manifest.Number // opStatus: the bucket lacks these files, so they are missing unless they are local
	built    *pack.Task        // opConfirm: it has hashed the inputs. It is not sent, so only the leader itself has it
}

func (r *request) fields(c *row.Codec) {
	r.swap.Fields(c)
	row.Int(c, 20, &r.op)
	row.Message(c, 21, &r.file, (*manifest.File).Fields)
	row.Int(c, 22, &r.applied)
	c.Bool(23, &r.isUrgent)
	row.List(c, 24, &r.bad, maxListed, (*manifest.Number).Fields)
}

// Status is what a node reports about its files.
type Status struct {
	Last    manifest.Number   // identifies its manifest
	Missing []manifest.Number // at most maxListed of the files that it lacks
	Purged  uint64            // the newest purge that all its files satisfy (S8)
	Erased  uint64            // the newest erasure that its reads obey
	Space
	Failure string // why its last task failed, if it leads

	files     []manifest.Number // opFiles: all that the manifest names
	isShort   bool              // opFiles: see Disk
	bucket    manifest.Bucket   // opFiles
	hasBucket bool
	backup    string // opBackup: see Catalog.AwaitedBackup
	originals string // opOriginals: see pack.Store.KeptOriginals
}

type response struct {
	Status
	isOK    bool
	refusal string
}

func (r *response) fields(c *row.Codec) {
	c.Bool(1, &r.isOK)
	c.String(2, &r.refusal)
	row.Message(c, 3, &r.Last, (*manifest.Number).Fields)
	row.List(c, 4, &r.Missing, maxListed, (*manifest.Number).Fields)
	row.Int(c, 5, &r.Purged)
	row.Int(c, 6, &r.Free)
	c.String(7, &r.Failure)
	row.Int(c, 8, &r.Surplus)
	row.List(c, 9, &r.files, maxFiles, (*manifest.Number).Fields)
	c.Bool(10, &r.isShort)
	row.Int(c, 11, &r.Erased)
	row.Message(c, 12, &r.bucket, (*manifest.Bucket).Fields)
	c.Bool(13, &r.hasBucket)
	c.String(14, &r.backup)
	c.String(15, &r.originals)
}

// refusedError is the error of a peer that has responded.
type refusedError string

func (e refusedError) Error() string { return string(e) }

// wire is a connection that fails when it makes no progress.
type wire struct{ net.Conn }

func (w wire) Read(p []byte) (int, error) {
	if err := w.SetReadDeadline(time.Now().Add(idleTimeout)); err != nil {
		return 0, err
	}
	return w.Conn.Read(p)
}

func (w wire) Write(p []byte) (int, error) {
	if err := w.SetWriteDeadline(time.Now().Add(3 * idleTimeout)); err != nil { // a slow link takes a while for a piece of a file
		return 0, err
	}
	return w.Conn.Write(p)
}

func send(w io.Writer, message []byte) error {
	_, err := w.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(message))), message...))
	return err
}

func receive[T request | response](r io.Reader, v *T, fields func(*T, *row.Codec)) error {
	var n uint32
	for n == 0 {
		if err := binary.Read(r, binary.LittleEndian, &n); err != nil {
			return err
		}
	}
	if n > maxMessage {
		return fmt.Errorf("a message of %d bytes exceeds the limit of %d", n, maxMessage)
	}
	message := make([]byte, n)
	if _, err := io.ReadFull(r, message); err != nil {
		return err
	}
	return row.Read(message, v, fields)
}

// call makes a call to a member, which may be this node. For opFetch it stores the file.
func (p *Packer) call(ctx context.Context, id string, req *request) (Status, error) {
	if id == p.ID {
		return p.handle(ctx, id, req)
	}
	conn, err := p.Node.Dial(ctx, id)
	if err != nil {
		return Status{}, err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	var resp response
	if err := send(wire{conn}, row.Append(nil, req, (*request).fields)); err != nil {
		return Status{}, err
	}
	err = receive(wire{conn}, &resp, (*response).fields)
	switch {
	case err != nil:
	case !resp.isOK:
		err = refusedError(resp.refusal)
	case req.op == opFetch:
		err = p.packs.Receive(req.file, wire{conn})
	}
	return resp.Status, err
}

// Serve handles the call on a connection from an authenticated peer. After a failure the peer retries.
func (p *Packer) Serve(ctx context.Context, conn net.Conn, peer string) error {
	var req request
	if err := receive(wire{conn}, &req, (*request).fields); err != nil {
		return err
	}
	working, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for wait.Sleep(working, keepAlive) == nil {
			if send(wire{conn}, nil) != nil {
				stop()
			}
		}
	})
	status, err := p.handle(working, peer, &req)
	stop()
	// A late keep-alive message would land inside the file that follows the response.
	wg.Wait()
	resp := response{Status: status, isOK: err == nil}
	if err != nil {
		resp.refusal = err.Error()
	}
	if err := send(wire{conn}, row.Append(nil, &resp, (*response).fields)); err != nil {
		return err
	}
	if !resp.isOK || req.op != opFetch {
		return nil
	}
	// The output of a running task needs no repair: if the peer finds a wrong hash, it does not confirm the file.
	if req.file.Compare(p.Catalog.View().Last) > 0 {
		return p.packs.CopyUnchecked(wire{conn}, req.file)
	}
	return p.packs.CopyTo(wire{conn}, req.file)
}

func (p *Packer) handle(ctx context.Context, peer string, req *request) (s Status, err error) {
	switch req.op {
	case opFetch:
		if !p.packs.Has(req.file) {
			err = pack.ErrMissing
		}
	case opConfirm:
		err = p.confirm(ctx, peer, req)
	case opStatus:
		s = p.Status(req.bad...)
	case opFiles:
		s.isShort = p.Node.Disk().IsShort
		s.bucket = p.Catalog.View().Bucket
		if v := p.Catalog.View(); v.Last.Compare(req.file.Number) > 0 {
			s.Last = v.Last
			for f := range v.Runs.Files {
				s.files = append(s.files, f.Number)
			}
		}
		// With a partial list, the caller would remove needed files (S4). Without any, it can still evict.
		if len(s.files) > maxFiles {
			s.Last = manifest.Number{}
			s.files = nil
		}
	case opBackup:
		s.backup = p.Catalog.Holds.AwaitedBackup()
	case opOriginals:
		var dirs []string
		dirs, err = p.packs.KeptOriginals()
		s.originals = strings.Join(dirs, " and ")
	case opFlush:
		p.FlushSoon()
	default:
		err = fmt.Errorf("this version does not know call %d", req.op)
	}
	return s, err
}
