import Messages

/// The words by which tables, montages, the summary picture and the page describe a case.
extension DicomAttributes {
  /// For example "CT axial".
  public var kind: String { [modality, plane].filter { !$0.isEmpty }.joined(separator: " ") }

  /// For example "54 y F". Ages from 90 on are rare enough to identify a patient.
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
  /// The modalities and planes in words, such as "axial CT". Empty if it names none.
  public var kind: String {
    [planes, modalities].map { $0.filter { !$0.isEmpty }.joined(separator: " or ") }
      .filter { !$0.isEmpty }.joined(separator: " ")
  }
}
