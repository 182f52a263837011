import Base

/// Selects the pictures that a participant keeps out of federated training, to judge models with.
public enum HoldOut {
  /// The share of its patients that a participant keeps out of training, to judge models with.
  public static let participantShare = 0.1

  /// Returns whether a picture is held out from training. The result does not depend on other
  /// pictures, so it stays the same when a site adds pictures.
  ///
  /// `key` is the patient's id or, if that is unknown, the SHA-256 of the file. `share` is the
  /// fraction of keys to hold out.
  public static func contains(_ key: [UInt8], share: Double) -> Bool {
    let leading = sha256(key).prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
    return Double(leading) < share * 0x1p64
  }
}

extension PictureFolder {
  /// Returns the indices of the training pictures, without the `share` of the patients that
  /// ``HoldOut`` keeps out of training. A picture's patient is its `group` in manifest.csv; a
  /// picture without a group is selected by the SHA-256 of its file.
  public func trainingImages(holdingOut share: Double) throws -> [Int] {
    guard share > 0 else { return trainingImages }
    return try trainingImages.filter { number in
      let group = pictures[number].group
      return !HoldOut.contains(
        group.isEmpty ? sha256(try contents(number)) : Array(group.utf8), share: share)
    }
  }
}
