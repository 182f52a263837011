import Glibc

/// The content-based descriptor of a picture: 64 signed bytes (docs/formats/descriptor.md).
public struct Descriptor: Sendable, Equatable {
  /// The number of a descriptor's bytes that describe the picture's appearance. They come from its
  /// thumbnail; see ``ThumbnailMap``.
  public static let appearanceBytes = 48
  /// The number of a descriptor's bytes that describe the picture's content. They come from the
  /// outputs of the hash network.
  public static let contentBytes = 16
  public static let byteCount = appearanceBytes + contentBytes

  private typealias Part = SIMD16<Int8>

  /// Three parts for appearance, one for content. They are not an array, because an index with
  /// millions of descriptors would need as many allocations.
  private let parts: (Part, Part, Part, Part)

  /// The descriptor's 64 values from -127 to 127: first the appearance, then the content.
  public var values: [Int8] { withValues { Array($0) } }

  private init(parts: (Part, Part, Part, Part)) { self.parts = parts }

  /// Creates a descriptor from its values. Returns nil unless there are 64, and none of them is
  /// -128.
  public init?(_ values: [Int8]) {
    guard values.count == Self.byteCount, let parts = values.withUnsafeBytes(Self.parts) else {
      return nil
    }
    self.parts = parts
  }

  /// Computes the last 16 values of a descriptor, which describe the picture's content, from the
  /// real-valued outputs of the hash network. Each of the first 16 outputs f gives 48 * tanh(f),
  /// rounded half to even. Missing outputs give 0.
  ///
  /// All networks of a code space are trained with the same target codes, so their descriptors can
  /// be compared.
  public static func content(ofOutputs outputs: [Float]) -> [Int8] {
    (0..<contentBytes).map { at in
      // A damaged network may return NaN.
      guard at < outputs.count, !outputs[at].isNaN else { return 0 }
      return Int8((48 * tanh(outputs[at])).rounded(.toNearestOrEven))
    }
  }

  init(appearance: ArraySlice<Int8>, content: [Int8]) {
    precondition(
      appearance.count == Self.appearanceBytes && content.count == Self.contentBytes,
      "a descriptor of \(appearance.count) and \(content.count) values")
    guard let descriptor = Self(appearance + content) else {
      preconditionFailure("a descriptor has no value -128")
    }
    self = descriptor
  }

  /// Creates a descriptor from the first 64 of `bytes`, each read as a signed value. Returns nil if
  /// there are fewer, or if one is -128.
  public init?(bytes: [UInt8]) {
    guard bytes.count >= Self.byteCount, let parts = bytes.withUnsafeBytes(Self.parts) else {
      return nil
    }
    self.parts = parts
  }

  private static func parts(_ bytes: UnsafeRawBufferPointer) -> (Part, Part, Part, Part)? {
    func part(_ number: Int) -> Part {
      bytes.loadUnaligned(fromByteOffset: 16 * number, as: Part.self)
    }
    let parts = (part(0), part(1), part(2), part(3))
    let least = pointwiseMin(pointwiseMin(parts.0, parts.1), pointwiseMin(parts.2, parts.3))
    return least.min() == .min ? nil : parts
  }

  func withValues<Result>(_ body: (UnsafeBufferPointer<Int8>) -> Result) -> Result {
    withUnsafeBytes(of: parts) { body($0.bindMemory(to: Int8.self)) }
  }

  public static func == (left: Descriptor, right: Descriptor) -> Bool { left.parts == right.parts }

  /// A copy of the descriptor whose content part is 0, so that only the appearance counts.
  public var withoutContent: Descriptor {
    Descriptor(parts: (parts.0, parts.1, parts.2, Part()))
  }

  /// The descriptor's 64 values as unsigned bytes with the same bits, the form in which they are
  /// encrypted and stored.
  public var bytes: [UInt8] { values.map { UInt8(bitPattern: $0) } }

  /// Returns the distance between two pictures: a + min(b, 2a), where a is the squared Euclidean
  /// distance of the appearance and b that of the content.
  ///
  /// The content distinguishes similar pictures with different diagnoses. It can at most triple the
  /// distance, so a modified copy of a picture stays close even if the network misclassifies it.
  public func distance(to other: Descriptor) -> Int {
    func square(_ left: Part, _ right: Part) -> Int {
      let difference = SIMD16<Int32>(truncatingIfNeeded: left) &- SIMD16(truncatingIfNeeded: right)
      return Int((difference &* difference).wrappedSum())
    }
    let appearance =
      square(parts.0, other.parts.0) + square(parts.1, other.parts.1)
      + square(parts.2, other.parts.2)
    return appearance + min(square(parts.3, other.parts.3), 2 * appearance)
  }
}
