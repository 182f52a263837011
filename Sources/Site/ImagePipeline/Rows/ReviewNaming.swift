import Base
import Cases
import Messages
import SiteMessages
import SiteRules

/// The ids of the subjects of a review that are no files (docs/formats/ids.md#tokens).
extension SiteNaming {
  /// Returns the id of a device. Files that name no device share one for each modality or format.
  public func deviceID(_ device: ReviewDevice) -> [UInt8] {
    let values = [
      device.modality, device.manufacturer, device.model, device.station, device.serial,
    ]
    var id = token(.review, ["device"] + values)
    id[0] = ReviewScope.deviceDigit << 4 | id[0] & 15
    return id
  }

  /// Returns the token by which another copy of a picture is recognised. It is
  /// `FileFinding.commonPixels` if equal pixels would prove nothing.
  package func token(ofPixels identity: FileIdentity?) -> [UInt8] {
    guard let pixels = identity?.telltalePixels else { return FileFinding.commonPixels }
    return token(.review, ["pixels", pixels.hex])
  }

  /// Returns the token under which a decision about a diagnosis is stored.
  public func token(ofDiagnosis value: String) -> [UInt8] {
    token(.review, ["diagnosis", Diagnosis.normalForm(value)])
  }
}
