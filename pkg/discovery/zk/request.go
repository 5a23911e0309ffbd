package zk

import (
	"context"
	"errors"
	"fmt"
)

// Children calls f with the name of each child of path, in no order. The returned channel is
// closed when the children may have changed. If the error is ErrNoNode, the channel is closed when path may have been
// created.
func (c *Conn) Children(ctx context.Context, path string, f func(name string)) (<-chan struct{}, error) {
	for {
		// The watch is registered before the request, since its event may arrive right after the response.
		changed := c.watch(path)
		body, err := c.call(ctx, opChildren, watchRequest(path))
		if errors.Is(err, ErrNoNode) {
			if _, err = c.call(ctx, opExists, watchRequest(path)); err == nil {
				continue // it was made in between
			}
		}
		if err == nil {
			d := decoder{rest: body}
			d.strings(f)
			err = d.err
		}
		return changed, err
	}
}

// Exists returns whether a znode exists. The returned channel is closed when that or the znode's
// data may have changed.
func (c *Conn) Exists(ctx context.Context, path string) (bool, <-chan struct{}, error) {
	changed := c.watch(path)
	_, err := c.call(ctx, opExists, watchRequest(path))
	if errors.Is(err, ErrNoNode) {
		return false, changed, nil
	}
	return err == nil, changed, err
}

// watchRequest encodes a request for path that also sets a watch.
func watchRequest(path string) []byte {
	var e encoder
	e.string(path)
	e.bool(true)
	return e
}

// Get returns the data of a znode.
func (c *Conn) Get(ctx context.Context, path string) ([]byte, error) {
	var e encoder
	e.string(path)
	e.bool(false)
	body, err := c.call(ctx, opGet, e)
	if err != nil {
		return nil, err
	}
	d := decoder{rest: body}
	data := d.bytes()
	return data, d.err
}

// Add makes a child of path that lives as long as the session, and returns its path. The name is
// prefix and a number. If path does not exist, Add makes it. After an error that did not come
// from the server, the child may exist.
func (c *Conn) Add(ctx context.Context, path, prefix string, data []byte) (string, error) {
	for made := false; ; made = true {
		body, err := c.create(ctx, path+"/"+prefix, data, flagEphemeralSequential)
		switch {
		case errors.Is(err, ErrNoNode) && !made:
			if err := c.makePath(ctx, path); err != nil {
				return "", err
			}
			continue
		case err != nil:
			return "", fmt.Errorf("create %s/%s: %w", path, prefix, err)
		}
		d := decoder{rest: body}
		child := string(d.bytes())
		return child, d.err
	}
}

// makePath makes path and its parents as far as they do not exist.
func (c *Conn) makePath(ctx context.Context, path string) error {
	for i := 1; i <= len(path); i++ {
		if i < len(path) && path[i] != '/' {
			continue
		}
		if _, err := c.create(ctx, path[:i], nil, 0); err != nil && !errors.Is(err, ErrNodeExists) {
			// A user without permission to create the znode gets a permission error even if it exists already.
			if exists, _, e := c.Exists(ctx, path[:i]); e != nil || !exists {
				return fmt.Errorf("create %s: %w", path[:i], err)
			}
		}
	}
	return nil
}

func (c *Conn) create(ctx context.Context, path string, data []byte, flags int32) ([]byte, error) {
	var e encoder
	e.string(path)
	e.string(string(data))
	e.acls(c.acl)
	e.int32(flags)
	return c.call(ctx, opCreate, e)
}

// Remove removes a znode, if it exists.
func (c *Conn) Remove(ctx context.Context, path string) error {
	var e encoder
	e.string(path)
	e.int32(-1) // any version
	if _, err := c.call(ctx, opDelete, e); err != nil && !errors.Is(err, ErrNoNode) {
		return fmt.Errorf("remove %s: %w", path, err)
	}
	return nil
}
