import Base

/// Splits a DICOM file into a pseudonymised file for other sites, and a remainder with which the
/// own site rebuilds the original (docs/formats/pseudonym.md).
public struct Pseudonymiser: Sendable {
  /// The version of the rules. The owner makes the forms of an earlier version again.
  public static let rules: UInt32 = 1

  private let secret: SecretBytes
  private let allowed: Set<BurnedInRisk>
  private let namesake: [String]

  /// - Parameter namesake: what tells the patient from a stranger who had the same Patient ID and
  ///   birth date first, or empty.
  public init(secret: [UInt8], allowing allowed: Set<BurnedInRisk> = [], namesake: [UInt8] = []) {
    self.namesake = namesake.isEmpty ? [] : [namesake.hex]
    self.secret = SecretBytes(secret)
    self.allowed = allowed
  }

  /// Pseudonymises a DICOM file, or throws the reason why it must stay at its site. With the same
  /// secret key (given to the initializer), a file always gives the same pseudonymised file. So do
  /// two files that differ only in attributes that pseudonymisation removes.
  public func pseudonymise(_ file: [UInt8]) throws(StaysAtSite) -> Pseudonymised {
    let object: DicomObject
    do { object = try DicomObject(file) } catch { throw .unparsable(error) }
    return try pseudonymise(file, parsedAs: object)
  }

  /// Does the same for a file that is parsed already.
  package func pseudonymise(_ file: [UInt8], parsedAs object: DicomObject) throws(StaysAtSite)
    -> Pseudonymised
  {
    let original = object.summary
    let family = DicomUID.storageFamily(of: original.classUID)
    if family == DicomUID.reportFamily { throw .report }
    if family == DicomUID.documentFamily { throw .document }
    if AllowList.dropsDefinition(of: original) { throw .derived }
    if let part = Self.unsharedPart(of: object.dataSet, original) { throw .needs(part) }
    let pixels = try CleanPixels(object)
    for risk in BurnedInRisk.allCases where !allowed.contains(risk) {
      if risk.applies(to: object.dataSet, original) { throw .burnedIn(risk) }
    }
    let values = PatientValues(object.dataSet)
    var list = AllowList(for: original, values, self)
    var clean = try list.apply(to: object.dataSet)
    if Self.losesOrderOfFrames(object.dataSet, in: clean) { throw .needs(.orderOfFrames) }
    AllowList.fillRequired(in: &clean)
    if list.needsUnicode { clean.set(.characterSet, "ISO_IR 192") }
    addPseudonyms(of: original, to: &clean)
    Self.nameMethods(in: &clean, withPrivate: list.hasPrivate)
    if let mosaic = Mosaic(object.dataSet) { clean.set(Mosaic.publicCount, String(mosaic.slices)) }
    pixels.add(to: &clean, from: object.dataSet)
    // The output of deflate depends on the version of zlib, and the image id must not.
    let isDeflated = object.transferSyntax == TransferSyntax.deflated
    var syntax = isDeflated ? TransferSyntax.explicitLittleEndian : object.transferSyntax
    if clean.isBigEndian { syntax = TransferSyntax.explicitBigEndian }
    let output = clean.file(transferSyntax: syntax)
    if pixels.contain(values) { throw .namesPatient(attribute: .pixelData) }
    for (tag, uid) in [(DicomTag.transferSyntaxUID, syntax), (.classUID, original.classUID)]
    where values.occur(in: ArraySlice(uid.utf8), as: .ui) {
      throw .namesPatient(attribute: tag)
    }
    let shared = pixels.unchanged.map { ($0, $0.lowerBound + output.count - pixels.end) }
    guard let remainder = Remainder.make(of: file, shared: isDeflated ? [] : shared) else {
      throw .unparsable(.tooLarge)
    }
    let summary = DicomSummary(clean, transferSyntax: syntax)
    return Pseudonymised(file: output, remainder: remainder, summary: summary, attributes: clean)
  }

  private static func unsharedPart(of set: DataSet, _ summary: DicomSummary) -> StaysAtSite.Part? {
    // Photoacoustic pictures, maps of the retina's thickness and of the cornea.
    if ["6.3", "81.1", "82.1"].contains(where: { summary.classUID == DicomUID.storage + $0 }) {
      return .ownAttributes
    }
    let type = Vocabulary.words(in: set.string(.imageType) ?? "")
    let showsLabel =
      summary.modality == "SM" && (type.contains("LABEL") || type.contains("OVERVIEW"))
      || set.string(DicomTag(0x0048, 0x0010, .cs)) == "YES"
    return showsLabel ? .slideLabel : nil
  }

  /// Whether the Frame Increment Pointer names an attribute whose values are lost.
  private static func losesOrderOfFrames(_ set: DataSet, in clean: DataSet) -> Bool {
    guard set.integer(.numberOfFrames) ?? 1 > 1,
      let pointers = set.bytes(DicomTag(0x0028, 0x0009, .at)),
      let halves = pointers.prefix(64).numbers(as: .us, isBigEndian: set.isBigEndian)
    else { return false }
    return stride(from: 1, to: halves.count, by: 2).contains { index in
      let tag = DicomTag(UInt16(halves[index - 1]), UInt16(halves[index]), .lo)
      return set.string(tag) != nil && [nil, AllowList.removed].contains(clean.string(tag))
    }
  }

  /// Shifts a date back by 1 to 730 days, as pseudonymisation does with all dates of the patient of
  /// `original`. The number of days is secret, and fixed for each patient.
  ///
  /// - Returns: the date as YYYYMMDD, or an empty text if `date` is invalid or not after 1 January
  ///   1970.
  public func shifted(date: String, of original: DicomSummary) -> String {
    // A placeholder such as 19000101 or 19700101 would reveal the shift.
    guard let day = CalendarDay(date), day.number > 0 else { return "" }
    let days = 1 + hash("days", of: original)[..<4].unsigned(bigEndian: true) % 730
    return CalendarDay(number: day.number - days).text
  }

  func keyed(uid: String) -> String { DicomUID.derived(from: hash("uid", [uid])) }

  /// Replaces an identifier within a file, so that different ones stay different.
  func keyed(identifier: String) -> String {
    Array(hash("identifier", [identifier])[..<8]).hex.uppercased()
  }

  private func hash(_ purpose: String, of original: DicomSummary) -> [UInt8] {
    hash(purpose, original.patient.name + namesake)
  }

  private func hash(_ purpose: String, _ texts: [String]) -> [UInt8] {
    var message = Array("SFMedIR/pseudonym/\(purpose)/1".utf8)
    for text in texts {
      message.append(bigEndian: UInt32(text.utf8.count))
      message += text.utf8
    }
    return secret.withBytes { hmacSHA256(key: $0, parts: [message]) }
  }

  private func addPseudonyms(of original: DicomSummary, to set: inout DataSet) {
    let pseudonym = Array(hash("patient", of: original)[..<12]).hex.uppercased()
    set.set(.patientID, pseudonym)
    set.set(.patientName, "PSEUDONYM^\(pseudonym.prefix(8))")
    set.set(.sex, ["F", "M", "O"].contains(original.sex) ? original.sex : "")
    if !original.age.isEmpty {
      set.set(.age, original.age.hasSuffix("Y") ? min(original.age, "090Y") : original.age)
    }
    // The words that name the head may be gone, and other sites must still know.
    if original.isHead { set.set(.recognizableFeatures, "YES") }
    // The original may have these in its file header only.
    if DicomUID.isValid(original.classUID) { set.set(.classUID, original.classUID) }
    if !original.instanceUID.isEmpty { set.set(.instanceUID, keyed(uid: original.instanceUID)) }
  }

  private static func nameMethods(in set: inout DataSet, withPrivate: Bool) {
    let applied = Self.methods + (withPrivate ? [("113111", "Retain Safe Private Option")] : [])
    let identityRemoved = DicomTag(0x0012, 0x0062, .cs)
    let description = DicomTag(0x0012, 0x0063, .lo)
    let methods = DicomTag(0x0012, 0x0064, .sq)
    let temporalInformation = DicomTag(0x0028, 0x0303, .cs)
    set.set(identityRemoved, "YES")
    set.set(
      description, (["SFMedIR rules \(rules)"] + applied.map(\.1)).joined(separator: "\\"))
    set.set(
      methods,
      items: applied.map { DataSet([.codeValue: $0.0, .codingScheme: "DCM", .codeMeaning: $0.1]) })
    set.set(temporalInformation, "MODIFIED")
  }

  private static let methods = [
    ("113100", "Basic Application Confidentiality Profile"),
    ("113105", "Clean Descriptors Option"),
    ("113107", "Retain Longitudinal Temporal Information Modified Dates Option"),
    ("113108", "Retain Patient Characteristics Option"),
  ]
}

/// A pseudonymised DICOM file, with its remainder: the bytes that it lacks, and that are needed to
/// rebuild the original file.
public struct Pseudonymised: Sendable {
  public let file: [UInt8]
  /// The bytes that the pseudonymised file lacks, with which ``Remainder/apply(_:to:)`` rebuilds
  /// the original. They identify the patient. They take much space if the original is deflated or
  /// has large private attributes.
  public let remainder: [UInt8]
  /// The main attributes of the pseudonymised file.
  public let summary: DicomSummary
  /// All attributes of the pseudonymised file.
  public let attributes: DataSet
}
