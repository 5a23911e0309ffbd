package coordinator

// draftMap is a map whose changes since the last keep can be listed and undone. Its values change only through set.
type draftMap[V any] struct {
	rows   map[string]*V
	before map[string]*V // has each changed id; nil means that it was absent
}

func (d *draftMap[V]) set(id string, v V) *V {
	d.remember(id)
	if d.rows == nil {
		d.rows = map[string]*V{}
	}
	d.rows[id] = &v
	return &v
}

// edit replaces an existing value by a copy, which the caller may change until the next edit of that id.
func (d *draftMap[V]) edit(id string) *V { return d.set(id, *d.rows[id]) }

func (d *draftMap[V]) remove(id string) {
	d.remember(id)
	delete(d.rows, id)
}

func (d *draftMap[V]) remember(id string) {
	if d.before == nil {
		d.before = map[string]*V{}
	}
	if _, ok := d.before[id]; !ok {
		d.before[id] = d.rows[id]
	}
}

func (d *draftMap[V]) keep() { d.before = nil }

func (d *draftMap[V]) undo() {
	for id, v := range d.before {
		if v == nil {
			delete(d.rows, id)
		} else {
			d.rows[id] = v
		}
	}
	d.before = nil
}
