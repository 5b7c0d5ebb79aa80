package queue

import "testing"

func TestNoExpiry(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"at the head":       func(*Config) {},
		"anywhere":          func(c *Config) { c.ExpireAnywhere = true },
		"on arrival":        func(c *Config) { c.MessageTTL, c.Fleeting = 0, true },
		"strict priorities": func(c *Config) { c.Quorum, c.StrictPriorities = true, true },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := Plain
			cfg.MessageTTL = 10
			change(&cfg)
			r := newRig(t, func(c *Config) {
				*c = cfg
				c.NoExpiry = true
			})
			e, _ := r.publish(sent{times: 3})
			if e.Expiry != r.now+cfg.MessageTTL || r.q.NextExpiry() != 0 {
				t.Errorf("the entry expires at %d, and the timer is due at %d", e.Expiry, r.q.NextExpiry())
			}
			r.now += 100
			r.q.Reconfigure(cfg, r.now, &r.out) // a policy does not know the setting
			r.want("", 3, 0)
			r.consumer(nil)
			r.dispatch()
			r.want("1 2 3", 0, 3)
			r.publish(sent{}) // it is in transit during the requeue
			r.requeue(r.held...)
			r.q.Expire(r.now, &r.out)
			r.want("", 4, 0)
		})
	}
}
