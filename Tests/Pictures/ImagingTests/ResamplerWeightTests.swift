import Imaging
import TestScheduling
import Testing

@Suite(.computes) struct ResamplerWeightTests {
  /// With a whole factor, positions share their weights.
  @Test(arguments: [2, 3, 4]) func aMirroredLineHasMirroredWeights(factor: Int) {
    let weights = Resampler.matrix(from: 16 * factor, to: 16, centredIn: 16)
    let isSymmetric = zip(weights, weights.reversed()).allSatisfy { abs($0 - $1) < 1e-6 }
    #expect(isSymmetric)
  }
}
