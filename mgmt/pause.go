package mgmt

import "github.com/firemq/firemq/broker"

// pauseQueue returns the handler that pauses or resumes a queue. The routes are those of LavinMQ.
func pauseQueue(paused bool) handler {
	return func(r *request) error {
		if _, err := r.queueOf(); err != nil {
			return err
		}
		err := r.act(func(c *broker.Conn) error {
			if e := c.PauseQueue(r.vars["queue"], paused); e != nil {
				return refusal(e)
			}
			return nil
		})
		if err != nil {
			return err
		}
		return r.done(false)
	}
}

func queueState(q *broker.Queue) string {
	if q.Paused() {
		return "paused"
	}
	return "running"
}
