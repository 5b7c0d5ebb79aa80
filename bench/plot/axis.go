package plot

import "math"

// yAxis has the values of the grid lines, and maps a value to a share of the chart's height.
type yAxis struct {
	ticks []float64
	share func(float64) float64
}

// linearAxis begins at 0.
func linearAxis(_, high float64) (a yAxis) {
	step := niceStep(high / axisDivision)
	steps := math.Ceil(high / step)
	for i := range int(steps) + 1 {
		a.ticks = append(a.ticks, float64(i)*step)
	}
	a.share = func(y float64) float64 { return y / (steps * step) }
	return a
}

// logAxis covers whole powers of ten. Values below low, which must be positive, are at the bottom.
func logAxis(low, high float64) (a yAxis) {
	first := math.Floor(math.Log10(low))
	decades := max(1, math.Ceil(math.Log10(high))-first)
	for i := range int(decades) + 1 {
		a.ticks = append(a.ticks, math.Pow10(int(first)+i))
	}
	a.share = func(y float64) float64 { return (math.Log10(max(y, a.ticks[0])) - first) / decades }
	return a
}
