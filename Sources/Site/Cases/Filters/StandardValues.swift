/// Values as filters compare them: synonyms are one value, and an invalid value is empty.
enum StandardValues {
  /// Defined terms of PS3.16, annex L, with other words that scanners write for them.
  private static let bodyParts: [String: String] = [
    "CHEST": "THORAX TORAX TORACE", "HEAD": "KOPF TETE", "BRAIN": "GEHIRN CEREBRUM", "NECK": "HALS",
    "ABDOMEN": "ABD ABDO BAUCH", "PELVIS": "BECKEN", "ABDOMENPELVIS": "ABDPELVIS ABDPEL",
    "CHESTABDOMEN": "THORAXABDOMEN CHESTABD", "CHESTABDPELVIS": "CHESTABDOMENPELVIS",
    "CSPINE": "CERVICALSPINE HWS", "TSPINE": "THORACICSPINE BWS", "LSPINE": "LUMBARSPINE LWS",
    "HEART": "CARDIAC HERZ", "BREAST": "BREASTS MAMMA", "LUNG": "LUNGS LUNGE", "KNEE": "KNIE",
    "KIDNEY": "KIDNEYS NIERE", "LIVER": "LEBER", "WHOLEBODY": "TOTALBODY",
    "HEADNECK": "HEADANDNECK",
    "": "UNKNOWN NONE NA NULL UNDEFINED UNSPECIFIED",
  ].reduce(into: [:]) { all, pair in
    for word in pair.value.split(separator: " ") { all[String(word)] = pair.key }
  }

  /// The body part as filters compare it: in capitals, without spaces and punctuation, and with
  /// synonyms replaced by DICOM's defined term. Empty if it is unknown.
  @Sendable static func bodyPart(_ text: String) -> String {
    let word = text.uppercased().filter { $0.isLetter || $0.isNumber }
    return word.contains(where: \.isLetter) ? Self.bodyParts[word] ?? word : ""
  }

  /// The patient's sex as filters compare it: "F", "M", "O", or empty if it is unknown.
  @Sendable static func sex(_ text: String) -> String {
    switch text.uppercased() {
    case "F", "FEMALE", "W": "F"
    case "M", "MALE": "M"
    case "O", "OTHER": "O"
    default: ""
    }
  }
}
