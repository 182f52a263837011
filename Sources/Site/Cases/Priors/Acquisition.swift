import Base
import Dicom
import Messages
import SiteMessages

/// How a series was acquired, as far as that decides whether two series can be compared
/// (docs/use/priors.md#which-series-fits). An aspect that nothing states has no value.
package struct Acquisition: Sendable, Equatable {
  package enum Aspect: String, CaseIterable, Sendable {
    /// The MR weighting such as "T2", or for PET whether the attenuation is corrected.
    case sequence
    /// "with" or "without".
    case contrast
    case phase, fat, kernel, tracer, side, view
    /// The regions that the protocol and the coded anatomy name, with "+" between them.
    case anatomy
    /// A digest of the Frame of Reference UID. Series with one frame have one origin.
    case frame
  }

  /// The entry of a series' derived row. No filter has it, and it stays at the site.
  package static let attribute = Attribute(
    "acquisition", title: "Acquisition", help: "", tag: nil, matching: .words, mayLeave: false)

  private var values: [Aspect: String] = [:]

  package subscript(aspect: Aspect) -> String? { values[aspect] }

  /// The entry for the derived row, or nil if nothing is known.
  package var entry: AttributeValues? {
    let pairs = Aspect.allCases.compactMap { aspect in values[aspect].map { "\(aspect)=\($0)" } }
    return pairs.isEmpty
      ? nil : AttributeValues(name: Self.attribute.name, values: [pairs.joined(separator: " ")])
  }

  /// Reads the acquisition of a series from its descriptions and its derived row.
  package init(of file: FileEntry) {
    let dicom = file.metadata?.dicom ?? DicomAttributes()
    let texts = file.attributes.first { $0.name == Self.attribute.name }?.values ?? []
    for aspect in Aspect.allCases {
      let stated = texts.map { text in
        text.split(separator: " ").first { $0.hasPrefix("\(aspect)=") }?.drop { $0 != "=" }
      }
      // The files of a mammogram can differ in side and view.
      if Set(stated).count == 1, let value = stated[0] {
        values[aspect] = String(value.dropFirst())
      }
    }
    // Scanners copy the contrast agent into the native series of a study, so descriptions win.
    let own = Self(describedBy: DescriptionWords(dicom.seriesDescription), dicom.modality).values
    values.merge(own.filter { $0.key != .side || values[.side] == nil }) { $1 }
    let study = DescriptionWords(dicom.studyDescription)
    values[.side] = values[.side] ?? study.sole(of: Self.sides)
    if own[.contrast] == nil, dicom.modality == "CT",
      Self.contrast(in: study, isOfStudy: true) == "with"
    {
      values[.contrast] = "with"
    }
  }

  /// Reads the technical attributes of a file.
  package init(reading set: DataSet) {
    let modality = set.string(.modality) ?? ""
    func words(_ group: UInt16, _ element: UInt16, _ vr: ValueRepresentation) -> DescriptionWords {
      DescriptionWords(set.string(DicomTag(group, element, vr)) ?? "")
    }
    func meaning(_ group: UInt16, _ element: UInt16) -> String {
      set.items(DicomTag(group, element, .sq)).first?.string(.codeMeaning) ?? ""
    }
    values[.side] = words(0x20, 0x62, .cs).sole(of: Self.sides)
    values[.side] = values[.side] ?? words(0x20, 0x60, .cs).sole(of: Self.sides)
    if let uid = set.string(DicomTag(0x0020, 0x0052, .ui)), !uid.isEmpty {
      values[.frame] = String(sha256(Array(uid.utf8)).hex.prefix(16))
    }
    let protocolName = set.string(DicomTag(0x0018, 0x1030, .lo)) ?? ""
    let regions = BodyRegions.named(by: "\(meaning(0x08, 0x2218)), \(protocolName)")
    if !regions.isEmpty { values[.anatomy] = regions.sorted().prefix(8).joined(separator: "+") }
    if Self.takesContrast(modality) {
      let agent = words(0x18, 0x10, .lo)
      let isGiven = !agent.isEmpty && !agent.has("NO NONE NATIV* KEIN* WITHOUT")
      values[.contrast] = isGiven || !meaning(0x18, 0x12).isEmpty ? "with" : "without"
    }
    switch modality {
    case "CT": values[.kernel] = Self.kernel(in: words(0x18, 0x1210, .sh))
    case "MR":
      values[.sequence] =
        DescriptionWords(set.string(.imageType) ?? "").first(of: Self.sequences.prefix(2))
        ?? words(0x08, 0x9209, .cs).first(of: Self.sequences) ?? Self.weighting(of: set)
      if words(0x18, 0x22, .cs).has("FS") { values[.fat] = "suppressed" }
    case "PT", "NM":
      let drug = set.items(DicomTag(0x0054, 0x0016, .sq)).first
      values[.tracer] = DescriptionWords(drug?.string(DicomTag(0x0018, 0x0031, .lo)) ?? "")
        .first(of: Self.tracers)
      let corrections = words(0x28, 0x51, .cs)
      if modality == "PT", !corrections.isEmpty {
        values[.sequence] = corrections.has("ATTN") ? "AC" : "NAC"
      }
    case "CR", "DX", "MG":
      values[.view] =
        words(0x18, 0x5101, .cs).first(of: Self.views)
        ?? DescriptionWords(meaning(0x54, 0x220)).first(of: Self.views)
    default: break
    }
  }

  private init(describedBy words: DescriptionWords, _ modality: String) {
    values[.side] = words.sole(of: Self.sides)
    if Self.takesContrast(modality) {
      values[.phase] = words.sole(of: Self.phases)
      values[.contrast] = Self.contrast(in: words)
    }
    switch modality {
    case "CT":
      values[.kernel] = words.has("SOFT WEICH* MEDIAST*") ? "soft" : nil
      if Self.kernel(in: words) == "sharp" { values[.kernel] = "sharp" }
      if values[.phase] != nil { values[.contrast] = values[.contrast] ?? "with" }
    case "MR":
      values[.sequence] = words.first(of: Self.sequences)
      // A "T1 FLAIR" is weighted by T1.
      if values[.sequence] == "FLAIR", words.has("T1 T1W") { values[.sequence] = "T1" }
      if words.has("FS FATSAT SPIR SPAIR"), !words.has("NOFS NONFS OHNEFS WITHOUTFS") {
        values[.fat] = "suppressed"
      }
    case "PT", "NM":
      values[.tracer] = words.first(of: Self.tracers)
      if words.has("AC CTAC") { values[.sequence] = "AC" }
      if words.has("NAC NOAC NONAC UNCORRECTED UNKORRIGIERT") { values[.sequence] = "NAC" }
    case "CR", "DX", "MG":
      values[.view] = words.first(of: Self.views.prefix(2)) ?? words.sole(of: Self.views)
    default: break
    }
  }

  private static func takesContrast(_ modality: String) -> Bool { ["CT", "MR"].contains(modality) }

  private static func contrast(in stated: DescriptionWords, isOfStudy: Bool = false) -> String? {
    // A study "with and without" has both kinds of series.
    if stated.has("WWO WOW WITHAND WITHOUTAND WAND WOAND PREAND PREPOST UNDMIT UNDOHNE") {
      return nil
    }
    // PRE and POST may refer to an operation or an accident. In the name of a study, POST does.
    var kept: [String] = []
    for (word, next) in zip(stated.all, Array(stated.all.dropFirst()) + [""]) {
      let isOfEvent = ["PRE", "POST"].contains(word) && DescriptionWords(next).has(events)
      if !isOfEvent, !(isOfStudy && word == "POST") { kept.append(word) }
    }
    let words = DescriptionWords(kept.joined(separator: " "))
    if words.has("NATIV* PLAIN UNENHANCED NONENHANCED NONCON* NOCONTRAST WO PRE PRECON*") {
      return "without"
    }
    let agent = "CONTRAST* KONTRAST* KM KMGABE CE GD GAD GADO* INJECTION"
    // "i.v." may stand between a denial and the agent.
    let plain = words.all.filter { !["I", "V", "IV", "INTRAVENOUS"].contains($0) }
    let isDenied = zip(plain, plain.dropFirst()).contains { pair in
      denials.contains(pair.0) && DescriptionWords(pair.1).has(agent)
    }
    if isDenied || words.has("WITHOUTIV") { return "without" }
    return words.has(agent + " POST POSTCON* PLUSC CPLUS CTA CTPA") ? "with" : nil
  }

  /// Returns "sharp" for the kernels of lung and bone, "soft" for any other, and nil without one.
  private static func kernel(in words: DescriptionWords) -> String? {
    let isSharp = words.all.contains { word in
      let letters = word.prefix { !$0.isNumber }
      let digits = word.dropFirst(letters.count).prefix(while: \.isNumber)
      guard digits.count == 2, let number = Int(digits) else { return false }
      // Siemens names its kernels like B70f and Br64, and Canon like FC51.
      if letters == "FC" { return [3, 5, 8].contains(number / 10) }
      return ["B", "H", "I", "U", "BR", "BL", "HR"].contains(letters) && number >= 55
    }
    return isSharp || words.has("LUNG LUNGE BONE* KNOCHEN* SHARP EDGE HRCT")
      ? "sharp" : words.isEmpty ? nil : "soft"
  }

  /// Tells the weighting of an MR image from its times in milliseconds.
  private static func weighting(of set: DataSet) -> String? {
    let times = [0x80, 0x81, 0x82].map { set.numbers(DicomTag(0x0018, $0, .ds)).first ?? 0 }
    let repetition = times[0]
    let echo = times[1]
    let kind = DescriptionWords(set.string(DicomTag(0x0018, 0x0020, .cs)) ?? "")
    guard repetition > 0, echo > 0, !kind.has("EP") else { return nil }
    if times[2] > 1500, echo > 70 { return "FLAIR" }
    if (80..<300).contains(times[2]), repetition > 1500 { return "STIR" }
    if times[2] >= 300 { return "T1" }
    if kind.has("GR") { return echo < 10 ? "T1" : "SWI" }
    return echo >= 60 ? "T2" : repetition < 1000 ? "T1" : "PD"
  }

  private static let events =
    "OP OPERATI* SURG* TRAUMA* BIOPS* FALL TREATMENT THERAP* RT CHEMO* INTERVENTION* VOID"
  private static let denials: Set<String> = [
    "NO", "NON", "WITHOUT", "OHNE", "KEIN", "KEINE", "VOR", "BEFORE", "SANS", "SIN", "SENZA",
  ]
  private static let sequences: [DescriptionWords.Meaning] = [
    ("ADC", "ADC EADC APPARENT"), ("DWI", "DWI DTI DIFF DIFFUSION* TRACEW"),
    ("FLAIR", "FLAIR* DARKFLUID FLUIDATTENUATED"), ("STIR", "STIR TIRM"),
    ("SWI", "SWI SWAN T2STAR HEMO"), ("MRA", "TOF* MRA"), ("BOLD", "BOLD FMRI"),
    ("perfusion", "PERF PERFUSION DSC ASL"),
    ("T1", "T1 T1W* T1FS T1SE T1TSE 3DT1 MPRAGE* SPGR* VIBE LAVA THRIVE BRAVO"),
    ("T2", "T2 T2W* T2FS T2TSE T2FSE 3DT2 HASTE SSFSE"), ("PD", "PD PDW PDFS PROTON"),
  ]
  private static let phases: [DescriptionWords.Meaning] = [
    ("arterial", "ART ARTERIAL ARTERIELL*"), ("venous", "PORTAL* VENOUS VENOES* VENÖS* PV"),
    ("delayed", "DELAY DELAYED SPAET* EXCRETORY"),
  ]
  private static let tracers: [DescriptionWords.Meaning] = [
    ("FDG", "FDG* DEOXYGLUCOSE*"), ("PSMA", "PSMA*"), ("DOTA", "DOTA*"), ("FET", "FET"),
    ("choline", "CHOLIN*"), ("fluoride", "NAF FLUORIDE"),
  ]
  private static let sides: [DescriptionWords.Meaning] = [
    ("left", "L LT LEFT LI LINKS GAUCHE LCC LMLO"),
    ("right", "R RT RIGHT RE RECHTS DROIT RCC RMLO"),
  ]
  private static let views: [DescriptionWords.Meaning] = [
    ("MLO", "MLO LMLO RMLO LATERALOBLIQUE"), ("CC", "CC LCC RCC CRANIOCAUDAL"),
    ("frontal", "AP PA FACE FRONTAL ANTEROPOSTERIOR POSTEROANTERIOR"),
    ("lateral", "LL RL ML LM LAT LATERAL PROFIL SEITLICH"), ("oblique", "OBL OBLIQUE RLO LLO"),
  ]
}
