//go:build linux

package main

import (
	"math"
	"time"
)

// The names of the phases, which are also those of their rows in the results.
const (
	steadyPhase  = "steady"
	outagePhase  = "outage"
	catchUpPhase = "catch-up"
	stepPhase    = "step"
)

// The steps take five minutes, and end above the limit of the simulated volume.
const (
	stepCount        = 20
	stepLength       = 15 * time.Second
	firstStepRate    = 500
	stepsPerDoubling = 3
)

// phase is a period in which the publishers offer a fixed rate. Times count from the load's start.
type phase struct {
	name       string
	begin, end time.Duration
	rate       float64 // messages per second, of all publishers together
}

type schedule []phase

// mixedSchedule takes ten minutes at scale 1.
func mixedSchedule(rate, scale float64) (s schedule) {
	var end time.Duration
	add := func(name string, length time.Duration, rate float64) {
		begin := end
		end += time.Duration(scale * float64(length))
		s = append(s, phase{name, begin, end, rate})
	}
	add(steadyPhase, time.Minute, rate)
	add(outagePhase, 2*time.Minute, rate)
	add(catchUpPhase, 2*time.Minute, rate)
	for i := range stepCount {
		add(stepPhase, stepLength, math.Round(firstStepRate*math.Exp2(float64(i)/stepsPerDoubling)))
	}
	return s
}

func (s schedule) outage() phase { return s[1] }

// messageSizes have a mean of 3.6 KiB.
var messageSizes = []struct{ bytes, perThousand int }{
	{256, 600},
	{2 << 10, 300},
	{16 << 10, 95},
	{largestMessage, 5},
}

const largestMessage = 256 << 10

// messageSize maps the numbers below 1,000 to sizes, in the shares of messageSizes.
func messageSize(n int) int {
	for _, size := range messageSizes {
		if n < size.perThousand {
			return size.bytes
		}
		n -= size.perThousand
	}
	panic("BUG: the shares of the message sizes do not add up")
}
