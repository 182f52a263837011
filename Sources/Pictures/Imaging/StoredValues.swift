import CImage

/// The type of the samples in a file.
struct SampleFormat: Sendable {
  var kind: SfmedirSampleKind
  /// The size of a sample: 1, 2, 4 or 8; at least 4 for real numbers.
  var bytes: Int

  /// Reverses the byte order of each sample.
  func swap(_ samples: inout [UInt8]) {
    guard bytes > 1 else { return }
    samples.withUnsafeMutableBufferPointer { samples in
      for at in stride(from: 0, to: samples.count, by: bytes) {
        for byte in 0..<bytes / 2 { samples.swapAt(at + byte, at + bytes - 1 - byte) }
      }
    }
  }
}

/// The numbers of a picture, before any rescale.
enum StoredValues: Sendable {
  /// Integers of up to 16 bits. Each value is its code plus `first`.
  case codes([UInt16], first: Int)
  /// Floating-point numbers, which hold integers exactly up to 24 bits. They may be infinite or
  /// NaN.
  case reals([Float])

  /// Reads samples of the given format from bytes in little endian.
  init(_ bytes: [UInt8], _ format: SampleFormat) {
    func all<Sample: BitwiseCopyable, Value>(_ convert: (Sample) -> Value) -> [Value] {
      let size = MemoryLayout<Sample>.size
      return bytes.withUnsafeBytes { bytes in
        [Value](unsafeUninitializedCapacity: bytes.count / size) { out, count in
          count = bytes.count / size
          for at in 0..<count {
            let sample = bytes.loadUnaligned(fromByteOffset: at &* size, as: Sample.self)
            out.initializeElement(at: at, to: convert(sample))
          }
        }
      }
    }
    let isSigned = format.kind == SFMEDIR_SAMPLE_SIGNED
    let sign: UInt16 = !isSigned ? 0 : format.bytes == 1 ? 0x80 : 0x8000
    switch (format.bytes, format.kind) {
    case (1, _): self = .codes(all { (raw: UInt8) in UInt16(raw) ^ sign }, first: -Int(sign))
    case (2, _): self = .codes(all { (raw: UInt16) in raw ^ sign }, first: -Int(sign))
    case (4, SFMEDIR_SAMPLE_REAL): self = .reals(all { (raw: Float) in raw })
    case (4, SFMEDIR_SAMPLE_SIGNED): self = .reals(all { (raw: Int32) in Float(raw) })
    case (4, _): self = .reals(all { (raw: UInt32) in Float(raw) })
    case (_, SFMEDIR_SAMPLE_REAL): self = .reals(all { (raw: Double) in Float(raw) })
    case (_, SFMEDIR_SAMPLE_SIGNED): self = .reals(all { (raw: Int64) in Float(raw) })
    default: self = .reals(all { (raw: UInt64) in Float(raw) })
    }
  }

  var count: Int {
    switch self {
    case .codes(let codes, _): codes.count
    case .reals(let reals): reals.count
    }
  }

  subscript(at: Int) -> Double {
    switch self {
    case .codes(let codes, let first): Double(Int(codes[at]) + first)
    case .reals(let reals): Double(reals[at])
    }
  }

  /// The smallest and the largest finite value, or 0 if there is none.
  var extremes: ClosedRange<Double> {
    switch self {
    case .codes(let codes, let first):
      let least = codes.reduce(.max, min)
      let greatest = codes.reduce(0, max)
      return Double(Int(least) + first)...Double(Int(greatest) + first)
    case .reals(let reals):
      let finite = reals.lazy.filter(\.isFinite)
      return Double(finite.min() ?? 0)...Double(finite.max() ?? 0)
    }
  }

  /// Converts each value. For integers, `level` runs once for each number in their range.
  func map(_ level: (Double) -> UInt16) -> [UInt16] {
    switch self {
    case .reals(let reals): return reals.map { level(Double($0)) }
    case .codes(let codes, let first):
      let least = Int(codes.reduce(.max, min))
      let greatest = Int(codes.reduce(0, max))
      if greatest - least > codes.count { return codes.map { level(Double(Int($0) + first)) } }
      let levels = (least...greatest).map { level(Double($0 + first)) }
      return [UInt16](unsafeUninitializedCapacity: codes.count) { out, count in
        let target = out
        levels.withUnsafeBufferPointer { levels in
          codes.withUnsafeBufferPointer { codes in
            for at in codes.indices { target[at] = levels[Int(codes[at]) &- least] }
          }
        }
        count = codes.count
      }
    }
  }

  /// Whether the values are labels: few numbers, in areas without noise or texture.
  ///
  /// - Parameter mayBePhotograph: the format also has pictures with few greys. Labels must then be
  ///   two values, or numbers up to 15, which no viewer shows.
  func areLabels(width: Int, mayBePhotograph: Bool) -> Bool {
    var areas = [Double: Int]()
    var borders = 0
    var current = self[0]
    var run = 0
    var small = true
    for at in 0...count {
      let value = at < count ? self[at] : .infinity
      if value != current {
        guard current.isFinite else { return false }
        areas[current, default: 0] += run
        small = small && (0...15).contains(current) && current == current.rounded()
        if areas.count > (mayBePhotograph && !small ? 2 : 100) { return false }
        current = value
        run = 0
        borders += 1
      } else if at >= width, at < count, value != self[at - width] {
        borders += 1
      }
      run += 1
    }
    // Noise and dithering have about as many borders as pixels outside the background.
    let foreground = count - (areas.values.max() ?? 0)
    // The mask of a small nodule or of vessels has as many borders too.
    let isPlain = areas.count == 2 || small && !mayBePhotograph
    return areas.count > 1 && (isPlain || 2 * borders <= foreground) && 8 * borders <= count
  }
}
