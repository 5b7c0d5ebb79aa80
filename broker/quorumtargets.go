package broker

import "maps"

// quorumTargets are the quorum queues that count a channel as a publisher. The channel adds them
// when it resolves a route, so a publish by a cached route does no work for the count.
type quorumTargets struct {
	queues  map[*Queue]struct{}
	last    *Queue // saves the map lookup while uncached routes lead to one queue
	pruneAt int    // the size at which deleted queues are removed
}

func (t *quorumTargets) add(queues []*Queue) {
	for _, q := range queues {
		if q != t.last && q.isQuorum {
			t.insert(q)
		}
	}
}

func (t *quorumTargets) insert(q *Queue) {
	t.last = q
	_, known := t.queues[q]
	if known {
		return
	}
	if t.queues == nil {
		t.queues = map[*Queue]struct{}{}
	}
	if len(t.queues) >= t.pruneAt {
		t.prune()
	}
	t.queues[q] = struct{}{}
	q.publishers.Add(1)
}

// prune keeps a long-lived channel from holding on to every queue that it has ever used.
func (t *quorumTargets) prune() {
	maps.DeleteFunc(t.queues, func(q *Queue, _ struct{}) bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return q.deleted
	})
	t.pruneAt = 2*len(t.queues) + 8
}

func (t *quorumTargets) release() {
	for q := range t.queues {
		q.publishers.Add(-1)
	}
	*t = quorumTargets{}
}
