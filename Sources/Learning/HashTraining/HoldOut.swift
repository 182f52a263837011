import Base

/// Selects the pictures that a participant of a federation never trains on.
public enum HoldOut {
  /// The share that participants hold out.
  public static let participantShare = 0.1

  /// Whether a picture is held out. The result does not depend on other pictures, so it stays the
  /// same when a site adds pictures.
  /// - Parameter key: the patient's id. If it is unknown, the SHA-256 of the file.
  public static func contains(_ key: [UInt8], share: Double) -> Bool {
    let leading = sha256(key).prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
    return Double(leading) < share * 0x1p64
  }
}

extension PictureFolder {
  /// The training pictures without those that ``HoldOut`` selects. A group counts as a patient.
  public func trainingImages(holdingOut share: Double) throws -> [Int] {
    guard share > 0 else { return trainingImages }
    return try trainingImages.filter { number in
      let group = pictures[number].group
      return !HoldOut.contains(
        group.isEmpty ? sha256(try contents(number)) : Array(group.utf8), share: share)
    }
  }
}
