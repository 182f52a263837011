import Base
import Messages
import SiteMessages

/// A value of the review that has one name at all doors (docs/use/review.md).
package protocol ReviewTerm: Equatable {
  static var names: [(value: Self, name: String)] { get }
}

extension ReviewTerm {
  package init?(name: String) {
    guard let known = Self.names.first(where: { $0.name == name }) else { return nil }
    self = known.value
  }

  /// The name, or "other" for a value of a later version.
  package var name: String { Self.names.first { $0.value == self }?.name ?? "other" }

  package static var allNames: String { names.map(\.name).joined(separator: ", ") }
}

extension ReviewScope: ReviewTerm {
  package static var names: [(value: Self, name: String)] {
    [(.file, "file"), (.series, "series"), (.device, "device"), (.diagnosis, "diagnosis")]
  }

  /// The first hexadecimal digit of a device's id.
  package static let deviceDigit: UInt8 = 9

  /// Returns the narrowest scope that an id can have, or nil if it names no pictures to decide on.
  package init?(of id: [UInt8]) {
    switch Subject(id) {
    case .file: self = .file
    case .series: self = .series
    case nil where id.count == FileID.byteCount && id[0] >> 4 == Self.deviceDigit: self = .device
    default: return nil
    }
  }
}

extension ReviewVerdict: ReviewTerm {
  package static var names: [(value: Self, name: String)] {
    [
      (.unspecified, "none"), (.release, "release"), (.releaseUnpainted, "release_unpainted"),
      (.block, "block"),
    ]
  }
}

extension ReviewReason: ReviewTerm {
  package static var names: [(value: Self, name: String)] {
    [
      (.unspecified, "none"), (.text, "text"), (.head, "head"), (.document, "document"),
      (.unchecked, "unchecked"), (.person, "person"),
    ]
  }
}

extension ReviewState: ReviewTerm {
  package static var names: [(value: Self, name: String)] {
    [(.unchanged, "unchanged"), (.painted, "painted"), (.held, "held"), (.blocked, "blocked")]
  }
}

extension ReviewDevice {
  /// The device in one phrase, such as "US: Philips EPIQ 7G (ECHO2)".
  package var title: String {
    let maker = model.lowercased().hasPrefix(manufacturer.lowercased()) ? "" : manufacturer
    let name = [maker, model].filter { !$0.isEmpty }.joined(separator: " ")
    let place = [station, serial].filter { !$0.isEmpty }.joined(separator: ", ")
    return (modality.isEmpty ? "" : "\(modality.uppercased()): ")
      + (name.isEmpty ? "unnamed device" : name) + (place.isEmpty ? "" : " (\(place))")
  }
}
