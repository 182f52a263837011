/// The distinct values of a picture in ascending order, with the number of pixels of each.
///
/// Most pictures have far fewer distinct values than pixels, so that counting is much faster than
/// sorting the pixels.
struct ValueCounts {
  typealias Entry = (value: Double, count: Int)

  /// Invariant: `value` is finite and increases, and `count` > 0.
  private(set) var entries: [Entry]

  /// Largest number of pixels that are counted. Of larger pictures some pixels are skipped.
  private static let maximumSamples = 1 << 16

  /// Counts the values of a picture's pixels.
  ///
  /// - Parameter value: the value of a pixel, or nil if it does not belong to the picture.
  init(pixels: Int, value: (Int) -> Double?) {
    let step = Self.step(pixels: pixels)
    var samples: [Double] = []
    samples.reserveCapacity(pixels / step + 1)
    var least = Double.infinity
    var greatest = -Double.infinity
    var areIntegers = true
    for at in stride(from: 0, to: pixels, by: step) {
      guard let value = value(at), value.isFinite else { continue }
      samples.append(value)
      least = min(least, value)
      greatest = max(greatest, value)
      areIntegers = areIntegers && value == value.rounded(.down)
    }
    if areIntegers, least <= greatest, greatest - least < Double(Self.maximumSamples) {
      var counts = [Int](repeating: 0, count: Int(greatest - least) + 1)
      for value in samples { counts[Int(value - least)] += 1 }
      entries = counts.enumerated().filter { $0.element > 0 }.map {
        (least + Double($0.offset), $0.element)
      }
    } else {
      entries = Self.merged(samples.map { ($0, 1) })
    }
  }

  init(_ values: StoredValues, without padding: ClosedRange<Double>?) {
    guard case .codes(let codes, let first) = values else {
      self.init(pixels: values.count) { padding?.contains(values[$0]) == true ? nil : values[$0] }
      return
    }
    let least = Int(codes.reduce(.max, min))
    var counts = [Int32](repeating: 0, count: Int(codes.reduce(0, max)) - least + 1)
    for at in stride(from: 0, to: codes.count, by: Self.step(pixels: codes.count)) {
      counts[Int(codes[at]) &- least] &+= 1
    }
    self.init(
      entries: counts.indices.compactMap { at in
        let value = Double(first + least + at)
        return counts[at] == 0 || padding?.contains(value) == true ? nil : (value, Int(counts[at]))
      })
  }

  private init(entries: [Entry]) { self.entries = entries }

  /// Returns the distance between counted pixels. It is odd, so that it visits all columns if the
  /// width is even.
  private static func step(pixels: Int) -> Int { pixels / maximumSamples | 1 }

  /// The counts after a conversion of all values.
  func mapped(_ convert: (Double) -> Double) -> ValueCounts {
    let converted: [Entry] = entries.map { (convert($0.value), $0.count) }
    return ValueCounts(entries: Self.merged(converted.filter { $0.value.isFinite }))
  }

  /// Returns the entries without the smallest and the largest values: at each end one in `parts`
  /// pixels.
  func trimmed(oneIn parts: Int) -> ArraySlice<Entry> {
    let cut = entries.reduce(0) { $0 + $1.count } / parts
    func firstKept(_ entries: some Collection<Entry>) -> Int {
      var passed = 0
      return entries.prefix {
        passed += $0.count
        return passed <= cut
      }.count
    }
    return entries[firstKept(entries)..<(entries.count - firstKept(entries.reversed()))]
  }

  private static func merged(_ unsorted: [Entry]) -> [Entry] {
    var merged: [Entry] = []
    for entry in unsorted.sorted(by: { $0.value < $1.value }) {
      if let last = merged.last, last.value == entry.value {
        merged[merged.count - 1].count += entry.count
      } else {
        merged.append(entry)
      }
    }
    return merged
  }
}
