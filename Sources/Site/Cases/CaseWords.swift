import Base
import Messages
import SiteMessages

/// The words by which tables, montages, the summary picture and the page describe a case.
extension DicomAttributes {
  /// The modality and the plane in words, such as "CT axial".
  public var kind: String { [modality, plane].filter { !$0.isEmpty }.joined(separator: " ") }

  /// The patient's age and sex in words, such as "54 y F". Ages from 90 on are shown as "90+ y",
  /// because they are rare enough to identify a patient.
  public var ageAndSex: String {
    var words: [String] = []
    let units = ["Y": "y", "M": "mo", "W": "wk", "D": "d"]
    if let number = UInt16(age.dropLast()), let unit = units[String(age.suffix(1))] {
      words.append(unit == "y" && number >= 90 ? "90+ y" : "\(number) \(unit)")
    }
    if ["F", "M", "O"].contains(sex) { words.append(sex) }
    return words.joined(separator: " ")
  }
}

extension SeriesFilter {
  /// The filter's planes and modalities in words, such as "axial CT". Empty if it names none.
  package var kind: String {
    [planes, modalities].map { $0.filter { !$0.isEmpty }.joined(separator: " or ") }
      .filter { !$0.isEmpty }.joined(separator: " ")
  }
}

extension PictureRemark {
  /// The identifier that JSON output uses for this warning about a stored or searched picture, such
  /// as "nothing_alike".
  public var key: String {
    switch self {
    case .nothingAlike: "nothing_alike"
    case .mayBeManipulated: "may_be_manipulated"
    case .noEncoder: "no_encoder"
    case .encoderFailed: "encoder_failed"
    case .regionIgnored: "region_ignored"
    case .exampleIgnored: "example_ignored"
    case .nearlyConstant: "nearly_constant"
    case .onlyNoise: "only_noise"
    case .middleTile: "middle_tile"
    case .takenForCt: "taken_for_ct"
    case .groupsPending: "groups_pending"
    default: "remark_\(rawValue)"
    }
  }
}

extension QueryExample {
  /// The stored example of a search as people write it: its id in hexadecimal, followed by ":FRAME"
  /// if it names a frame, counted from 1.
  public var text: String { frameNumber == 0 ? id.hex : "\(id.hex):\(frameNumber)" }

  /// Splits a text of the form "NAME:FRAME" into its parts. A text without a frame number is
  /// returned whole, with the number 0.
  public static func split(_ text: String) -> (name: String, frameNumber: UInt32) {
    guard let colon = text.lastIndex(of: ":"), let frame = UInt32(text[colon...].dropFirst()) else {
      return (text, 0)
    }
    return (String(text[..<colon]), frame)
  }
}
