import COpenSSL

/// A source of random bytes: the kernel in daemons, a generator with a logged seed in simulations.
public protocol Entropy: Sendable {
  func fill(_ buffer: UnsafeMutableRawBufferPointer)
}

extension Entropy {
  public func bytes(_ count: Int) -> [UInt8] {
    // The initializer below would write to the empty array that the whole process shares.
    if count == 0 { return [] }
    return [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
      fill(UnsafeMutableRawBufferPointer(buffer))
      initialized = count
    }
  }

  /// Returns a number in `0..<bound`, each with the same probability.
  public func uniform(below bound: UInt64) -> UInt64 {
    precondition(bound > 0, "uniform(below: 0)")
    let limit = UInt64.max - UInt64.max % bound
    while true {
      var value: UInt64 = 0
      withUnsafeMutableBytes(of: &value) { fill($0) }
      if value < limit { return value % bound }
    }
  }
}

/// Random bytes from the kernel's generator, getrandom(2).
public struct SystemEntropy: Entropy {
  public init() {}

  public func fill(_ buffer: UnsafeMutableRawBufferPointer) {
    sfm_random(buffer.baseAddress, buffer.count)
  }
}

/// Adapts an ``Entropy`` to the standard library's `RandomNumberGenerator`.
public struct EntropyGenerator: RandomNumberGenerator, Sendable {
  let entropy: any Entropy

  public func next() -> UInt64 {
    var value: UInt64 = 0
    withUnsafeMutableBytes(of: &value) { entropy.fill($0) }
    return value
  }
}
