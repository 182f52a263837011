import Base
import Dicom
import Messages
import SiteMessages

/// The distance of a slice from the patient's origin, in a direction that does not depend on how
/// the patient lay or how the scanner has numbered the slices
/// (docs/design/search.md#the-level-in-a-prior).
package struct SliceLevel: Sendable, Equatable {
  package let millimetres: Double
  /// The slice's normal. Its largest component is positive, so it points to the patient's left,
  /// back or head.
  package let normal: [Double]

  /// The least cosine between the normals of slices whose levels can be compared. It allows 37
  /// degrees, as a plane does.
  private static let leastCosine = 0.8

  /// Returns nil if the slice states no position.
  package init?(_ place: SlicePlace) {
    guard let position = place.position else { return nil }
    let stated = [16, 8, 0].map { (shift: UInt32) in Int(position.normal >> shift & 255) - 128 }
    let sign = stated.max { abs($0) < abs($1) } ?? 0 < 0 ? -1 : 1
    normal = stated.map { Double(sign * $0) / 100 }
    millimetres = Double(sign * Int(position.micrometres)) / 1000
  }

  /// The cosine of the angle between the two slices.
  package func cosine(to other: SliceLevel) -> Double {
    zip(normal, other.normal).map(*).reduce(0, +)
  }

  package func isComparable(with other: SliceLevel) -> Bool {
    cosine(to: other) >= Self.leastCosine
  }

  package var json: JSONValue {
    .object(["millimetres": .number(millimetres), "normal": .array(normal.map { .number($0) })])
  }
}

extension FileMetadata {
  /// The level of each frame in the file's order. The list is empty unless each frame has a place.
  package var sliceLevels: [SliceLevel?] {
    let places = slicePlaces
    return width > 0 && places.count == max(1, frames) ? places.map(SliceLevel.init) : []
  }
}
