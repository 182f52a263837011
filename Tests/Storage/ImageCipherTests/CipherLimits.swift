import Glibc

/// Expected values and acceptance limits for `byteCount` bytes that cannot be distinguished from
/// random ones.
///
/// Change rate and intensity: Wu, Noonan and Agaian (2011) at 5 %. Entropy: the expected value 8 -
/// 255 / (2 N ln 2) minus three standard deviations; 7.999 cannot be expected below 184,000 bytes.
/// Chi-square: 1 %. Correlation: slightly more than three standard deviations.
struct CipherLimits {
  private let count: Double

  init(byteCount: Int) {
    precondition(byteCount > 0, "\(byteCount) bytes have no limits")
    count = Double(byteCount)
  }

  /// In percent.
  static let expectedChangeRate = 100 * 255.0 / 256
  /// In percent.
  static let expectedChangeIntensity = 100 * 257.0 / 768

  /// The standard deviation of one measurement, in percent.
  var changeRateDeviation: Double { 100 * (255 / count).squareRoot() / 256 }

  /// The standard deviation of one measurement, in percent.
  var changeIntensityDeviation: Double {
    100 * (257 * (255.0 * 255 + 2 * 255 + 3) / (18 * 256 * 256 * 255 * count)).squareRoot()
  }

  var expectedEntropy: Double { 8 - 255 / (2 * count * log(2)) }
  var entropyDeviation: Double { 127.5.squareRoot() / (count * log(2)) }

  // The accepted values.

  var entropy: ClosedRange<Double> { (expectedEntropy - 3 * entropyDeviation)...8 }
  static let chiSquare = 0...310.5
  var correlation: ClosedRange<Double> {
    let highest = 3.072 / count.squareRoot()
    return -highest...highest
  }
  var changeRate: ClosedRange<Double> {
    (Self.expectedChangeRate - 1.6448536 * changeRateDeviation)...100
  }
  var changeIntensity: ClosedRange<Double> {
    let span = 1.9599640 * changeIntensityDeviation
    return (Self.expectedChangeIntensity - span)...(Self.expectedChangeIntensity + span)
  }
}
