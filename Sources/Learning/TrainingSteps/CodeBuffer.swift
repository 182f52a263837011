import DeepHash

/// The hash code that the network has last computed for each training image, with the sums over
/// these codes that the loss functions need.
///
/// The sums are updated with each change, so a batch costs time in proportion to its own size, not
/// to that of the set. They are integers, so the order of changes does not matter. A site in a
/// federated training would have to share only these sums.
public struct CodeBuffer: Sendable {
  public let bits: Int
  public let labels: [Int]
  /// The number of training pictures in each class.
  public let counts: [Int]
  /// h = tanh f of each image, in units of 2^-21: [image][l].
  private var units: [Int32]
  /// Sum of u_j u_j^T, in units of 2^-42: [l][l].
  private var momentUnits: [Int64]
  /// Sum of u_j for each class, in units of 2^-21: [class][l].
  private var sumUnits: [[Int64]]
  /// The sum of the signs (+1 or -1) of the training images' latest hash codes, for each class and
  /// bit: [class][bit].
  public private(set) var signSums: [[Int]]

  private static let unit = 1.0 / Double(1 << 21)
  /// The largest number of images. With more, the sums could overflow 64 bits.
  static let maximumImages = 1 << 20

  /// Creates a buffer with a code for each image. `values` has the tanh of the network's outputs,
  /// from -1 to 1, in the shape [image][bit].
  public init(values: [Float], bits: Int, labels: [Int], classes: Int) {
    precondition(values.count == labels.count * bits, "\(values.count) values")
    precondition(labels.count <= Self.maximumImages, "\(labels.count) images")
    self.bits = bits
    self.labels = labels
    units = [Int32](repeating: 0, count: values.count)
    var counts = [Int](repeating: 0, count: classes)
    for label in labels { counts[label] += 1 }
    self.counts = counts
    momentUnits = [Int64](repeating: 0, count: bits * bits)
    sumUnits = [[Int64]](repeating: [Int64](repeating: 0, count: bits), count: classes)
    signSums = [[Int]](repeating: [Int](repeating: 0, count: bits), count: classes)
    for image in labels.indices {
      for bit in 0..<bits { put(values[image * bits + bit], image, bit) }
      count(image, 1)
    }
  }

  /// The stored code of each image: the tanh of the network's outputs, rounded to multiples of
  /// 2^-21, in the shape [image][bit].
  public var values: [Float] { units.map { Float(Double($0) * Self.unit) } }

  /// The hash code that represents each class, as +1 and -1 in the shape [class][bit]. It is the
  /// sign of the mean stored code of the class's images minus that of all other images (the paper's
  /// context-aware codes).
  public var mainstay: [[Float]] { ClassCodes.mainstay(sums: signSums, counts: counts) }

  /// Sum of u_bit u_other over all images.
  func moment(_ bit: Int, _ other: Int) -> Double {
    Double(momentUnits[bit * bits + other]) * (Self.unit * Self.unit)
  }

  /// Sum of u over the images of a class.
  func sum(of label: Int, _ bit: Int) -> Double { Double(sumUnits[label][bit]) * Self.unit }

  /// Replaces the stored hash code of the image with this index, and updates the buffer's sums over
  /// all codes. `value` gets the index of a bit, and returns the tanh of the network's output for
  /// it.
  package mutating func replace(_ image: Int, value: (Int) -> Float) {
    count(image, -1)
    for bit in 0..<bits { put(value(bit), image, bit) }
    count(image, 1)
  }

  private mutating func put(_ value: Float, _ image: Int, _ bit: Int) {
    // A NaN must not trap here. The check of the loss reports it.
    let bounded = value.isFinite ? min(max(Double(value), -1), 1) : 0
    let rounded = Int32((bounded / Self.unit).rounded())
    // Small values keep their sign.
    units[image * bits + bit] = rounded == 0 && bounded < 0 ? -1 : rounded
  }

  /// Adds an image to the sums or subtracts it.
  private mutating func count(_ image: Int, _ sign: Int64) {
    let label = labels[image]
    let begin = image * bits
    for bit in 0..<bits {
      let value = Int64(units[begin + bit])
      sumUnits[label][bit] += sign * value
      signSums[label][bit] += Int(sign) * (value >= 0 ? 1 : -1)
      for other in 0..<bits {
        momentUnits[bit * bits + other] += sign * value * Int64(units[begin + other])
      }
    }
  }
}
