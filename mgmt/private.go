package mgmt

import "github.com/firemq/firemq/internal/private"

// This file has the operations that only other packages of FireMQ may use; see package private.

type has[T any, V private.View[T]] = private.Has[T, V]

type optionsView struct{ It *Options }

var _ has[Options, optionsView] = Options{}.has

func (v optionsView) SetRabbitMQName(name string) { v.It.rabbitMQName = name }
func (v optionsView) SetAMQPPorts(ports []int)    { v.It.amqpPorts = ports }
