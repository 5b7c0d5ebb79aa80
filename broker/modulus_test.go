package broker

import "testing"

func TestModulusHashPlacesKeysAsRabbitMQDoes(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		placement := map[string]string{"q0": "a b d f i", "q1": "c g h", "q2": "e"}
		n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "x", Type: "x-modulus-hash", Durable: true}))
		for queue := range placement {
			n.classic(queue)
			n.ok(n.BindQueue(queue, "x", "ignored", nil))
		}
		restart()
		for _, key := range "abcdefghi" {
			n.publish("x", string(key), string(key))
		}
		n.commit()
		for queue, want := range placement {
			n.expect(queue, want)
		}
	})
}
