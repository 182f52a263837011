import Words

/// What an observation is about, by its identifier (OBX-3).
struct HL7Topic {
  enum Kind {
    /// The name says nothing, as "Report" does.
    case text
    /// The name is that of a section.
    case heading
    case diagnosis
    /// The name is that of the examination, which may name what it looks for.
    case procedure
    /// The name is a question that the value answers, as in "Pneumothorax: absent".
    case field
    /// The value qualifies an earlier observation, as a side or a certainty does.
    case modifier
    case studyUID
  }

  private(set) var kind = Kind.text
  /// The role, or nil if the headings in the text decide.
  private(set) var role: SectionRole?
  /// The name for people, or the code if there is no other.
  private(set) var name = ""
  /// Whether ``name`` is a code, which a reader may not understand.
  private(set) var isCoded = false
  private(set) var isAddendum = false
  /// OBX-3 as it is written. Nil for notes and for DG1.
  private(set) var identifier: [UInt8]?
  /// The procedure of the order.
  private var ordered = (code: "", name: "")
  /// Whether the name is one such as "Exam type", and not that of the order.
  private var asksForExamination = false

  /// Creates the topic of a note.
  init(role: SectionRole? = nil) { self.role = role }

  /// Creates the topic of DG1. An admitting or a working diagnosis precedes the examination.
  init(diagnosis fields: HL7Fields, isAddendum: Bool) {
    let isPrior = ["A", "W"].contains(fields.value(6).uppercased())
    kind = isPrior ? .text : .diagnosis
    role = isPrior ? .history : nil
    self.isAddendum = isAddendum
  }

  init(_ fields: HL7Fields, procedure: (code: String, name: String)) {
    let entry = fields.entries(3).first ?? []
    let written = fields.value(in: entry, component: 0, subcomponent: 0)
    let code = written.uppercased()
    let meaning = [1, 4].map { fields.value(in: entry, component: $0) }.first { !$0.isEmpty }
    let suffixes = [0, 1].map { fields.value(in: entry, component: $0, subcomponent: 1) } + [code]
    let suffix = suffixes.map { $0.uppercased() }.first { Self.suffixes[$0] != nil }
    identifier = Array(fields[3].prefix(Self.identifierBytes))
    name = meaning ?? written
    while [":", "?", " "].contains(name.last) { name.removeLast() }
    isCoded = meaning == nil
    ordered = procedure
    let words = Vocabulary.words(in: name)
    isAddendum =
      suffix == "ADT" || !Self.addenda.isDisjoint(with: words + Vocabulary.words(in: code))
    if code == "113014" || Self.studyNames.contains(words.joined()) {
      kind = .studyUID
    } else if isAddendum {
      kind = .text
    } else if let suffix, suffix != code || isCoded, let stated = Self.suffixes[suffix] {
      // The rest of the identifier names the procedure.
      role = stated
      kind = stated == .impression ? .diagnosis : .text
      name = ""
    } else {
      classify(code: code, words: words, procedure: procedure)
    }
  }

  /// Whether an observation has this topic. Most reports repeat one for many lines.
  func isNamed(by fields: HL7Fields) -> Bool {
    identifier?.elementsEqual(fields[3].prefix(Self.identifierBytes)) == true
  }

  /// The heading that the sender has given the section, if the word lists know it.
  var heading: String? {
    guard kind == .heading || kind == .diagnosis, role != nil else { return nil }
    return SectionRole(heading: name) == role ? name : nil
  }

  /// Whether a code in the value is a diagnosis.
  ///
  /// - Parameter value: the code, its meaning and its system.
  func takesAsDiagnosis(_ value: [String]) -> Bool {
    let system = value[2].uppercased()
    if Self.procedureSystems.contains(system) || system.hasPrefix("HL7") { return false }
    if kind == .diagnosis { return true }
    guard [.text, .heading, .procedure].contains(kind), role?.statesFindings != false else {
      return false
    }
    if ["ICD", "I9", "I10", "I11"].contains(where: { system.hasPrefix($0) }) { return true }
    // Under a name that says nothing, the value may name the examination.
    let words = Vocabulary.words(in: value[1])
    let isOrdered =
      value[0] == ordered.code || !words.isEmpty && words == Vocabulary.words(in: ordered.name)
    return !asksForExamination && !isOrdered && Self.examinations.isDisjoint(with: words)
  }

  private mutating func classify(
    code: String, words: [String], procedure: (code: String, name: String)
  ) {
    let isOrdered = !words.isEmpty && words == Vocabulary.words(in: procedure.name)
    let hasOrderedCode = !code.isEmpty && code == procedure.code.uppercased()
    let isGeneric = words.allSatisfy { Self.generic.contains($0) || $0.utf8.allSatisfy(\.isDigit) }
    let coded = SectionRole(code: code) ?? (isCoded ? Self.bareCodes[code] : nil)
    role = coded ?? (isGeneric || isOrdered ? nil : SectionRole(heading: name))
    if role == nil, Self.techniques.contains(words.joined(separator: " ")) {
      kind = .field
      role = .technique
    } else if role?.statesFindings == false {
      kind = .heading
    } else if role == .impression || Self.isDiagnosis(code: code, words: words) {
      kind = .diagnosis
    } else if role != nil {
      kind = .heading
    } else if isGeneric || Self.reportCodes.contains(code) {
      kind = .text
    } else if isOrdered || hasOrderedCode {
      kind = .procedure
    } else if Self.answers.isDisjoint(with: words),
      words.prefix(8).contains(where: { SectionRole(heading: $0) == .history })
    {
      // "Family history of breast cancer" is a question, but not one about the pictures.
      kind = .field
      role = .history
    } else if words.allSatisfy({ Self.modifiers.contains($0) || $0 == "FINDING" }) {
      kind = .modifier
    } else {
      // "Embolism on CT" is a question, and "CT for embolism" an examination.
      let subject = words.prefix(
        upTo: words.dropFirst().firstIndex(where: Self.places.contains) ?? words.count)
      asksForExamination = !Self.examinations.isDisjoint(with: subject)
      kind = asksForExamination ? .procedure : .field
    }
  }

  private static func isDiagnosis(code: String, words: [String]) -> Bool {
    // "Diagnostic report" is none, but the French "diagnostic" is.
    let isNamed = !diagnoses.isDisjoint(with: words) || words.contains("DIAGNOSTIC")
    let isReport = words.contains("DIAGNOSTIC") && words.contains("REPORT")
    guard isNamed else { return diagnosisCodes.contains(code) }
    return !isReport && words.allSatisfy { diagnoses.contains($0) || besideDiagnoses.contains($0) }
      || diagnosisCodes.contains(code) && code.utf8.contains(where: \.isDigit)
  }

  // MARK: Codes and words

  private static let identifierBytes = 1024

  /// The suffixes of an observation's code (HL7 v2, chapter 7), with their roles.
  private static let suffixes: [String: SectionRole?] = [
    "GDT": nil, "SDT": nil, "MDT": nil, "ADT": nil, "IMP": .impression, "REC": .technique,
    "CNP": .technique, "MED": .technique, "ANT": .technique, "DEV": .technique, "SER": .technique,
    "TCM": .technique, "CMS": .technique, "CMT": .technique,
  ]
  /// The codes that VistA and others send without their meaning.
  private static let bareCodes: [String: SectionRole] = [
    "H": .history, "HIST": .history, "IND": .history, "I": .impression, "IMPR": .impression,
    "P": .technique, "PROC": .technique, "TECH": .technique,
  ]
  /// LOINC's codes of whole reports.
  private static let reportCodes: Set = ["18748-4", "11528-7", "11526-1", "60568-3", "68604-8"]
  private static let diagnosisCodes: Set = ["DX", "DG", "DIAG", "29308-4", "59847-4", "31205-8"]
  private static let procedureSystems = list("C4 C5 CPT CPT4 HPC HCPCS OPS CCAM I10P ICD10PCS LN")
  private static let studyNames = list("STUDYINSTANCEUID STUDYUID DICOMSTUDY DICOMSTUDYUID")
  private static let answers = list("ANSWER ANTWORT BEANTWORTUNG RÉPONSE RESPUESTA")
  private static let places = list("ON IN AT BY IM BEI AU EN SUR")
  private static let addenda = list("ADDENDUM ADDENDA ADENDA NACHTRAG")
  private static let techniques: Set = [
    "MODIFIERS", "CPT MODIFIERS", "TECH COMMENT", "PROCEDURE CODE", "CPT", "CPT CODE", "MODALITY",
    "BODY PART", "CONTRAST", "CONTRAST MEDIA", "ALLERGIES",
  ]
  private static let diagnoses = list(
    """
    DX DIAG DIAGNOSIS DIAGNOSES DIAGNOSE DIAGNOSEN HAUPTDIAGNOSE NEBENDIAGNOSE DIAGNOSTICS
    DIAGNÓSTICO DIAGNOSTICO DIAGNÓSTICOS ICD ICD9 ICD10 ICD11 ICDO HISTOLOGY HISTOLOGIE
    """)
  private static let besideDiagnoses = list(
    """
    DIAGNOSTIC CODE CODES CODED FINAL PRIMARY SECONDARY PRINCIPAL PRINCIPALE MAIN ADDITIONAL PATH
    PATHOLOGY PATHOLOGIC PATHOLOGICAL HISTOLOGIC HISTOLOGICAL RADIOLOGY RADIOLOGIC RADIOLOGICAL
    IMAGING REPORT TEXT SNOMED CT CM GM O 3 9 10 11 1 2 CÓDIGO DE DU
    """)
  private static let generic = list(
    """
    R X TEXT TXT TX FT ST REPORT RPT REP RESULT RESULTS RES NOTE NOTES COMMENT COMMENTS BODY LINE
    NARRATIVE DOCUMENT DOC CONTENT FULL FREE PLAIN DISPLAY FORMAT IN HTML RTF PDF OBX OBS RAD
    RADIOLOGY PATHOLOGY PATH IMAGING DIAGNOSTIC STUDY FINAL PRELIMINARY TRANSCRIPTION DICTATION
    BEF BEFUNDTEXT BERICHT BEFUNDBERICHT FREITEXT KOMMENTAR DOKUMENT TEXTE COMMENTAIRE CR COMPTE
    RENDU TEXTO INFORME
    """)
  private static let modifiers = list(
    """
    PRESENCE CERTAINTY STATUS CONTEXT MODIFIER QUALIFIER LATERALITY SIDE SITE LOCATION SEVERITY SIZE
    DIAMETER SEITE LOKALISATION GRÖSSE SCHWEREGRAD SICHERHEIT DIAGNOSESICHERHEIT PRÉSENCE CÔTÉ
    LATÉRALITÉ LOCALISATION TAILLE PRESENCIA LADO LATERALIDAD LOCALIZACIÓN TAMAÑO
    """)
  private static let examinations = list(
    """
    CT CTA CTPA MR MRI MRA MRT XR XRAY RAY RADIOGRAPH RADIOGRAPHY US ULTRASOUND SONOGRAPHY PET SPECT
    SCAN MAMMOGRAM MAMMOGRAPHY ANGIOGRAM ANGIOGRAPHY DOPPLER VIEW VIEWS STUDY EXAM EXAMINATION
    PROTOCOL SCREENING REPORT RÖNTGEN ROENTGEN SONOGRAFIE SONOGRAPHIE MAMMOGRAFIE MAMMOGRAPHIE
    UNTERSUCHUNG IRM TDM SCANNER ANGIOSCANNER RADIOGRAPHIE ÉCHOGRAPHIE TC TAC RM RX RADIOGRAFÍA
    ECOGRAFÍA MAMOGRAFÍA
    """)

  private static func list(_ text: String) -> Set<String> { Set(Vocabulary.words(in: text)) }
}

/// A value that only answers the name of its observation, such as "Present" or "Not seen".
enum HL7Answer {
  case affirms, denies, isOpen

  /// Reads the start of a text, up to its first punctuation.
  init?(_ text: String) {
    let clause = text.prefix(40).prefix { !".,;:(\n".contains($0) }
    let phrase = Vocabulary.words(in: String(clause)).joined(separator: "_")
    guard let found = Self.phrases.first(where: { $0.all.contains(phrase) }) else { return nil }
    self = found.answer
  }

  /// Returns the meaning of a code that came without it.
  static func meaning(of code: String) -> String? {
    let word = (flags[code.uppercased()] ?? CodedAnswer(code: code.uppercased()))?.rawValue
    return word.map { $0.prefix(1).uppercased() + $0.dropFirst() }
  }

  private static let phrases: [(answer: Self, all: Set<String>)] = [
    (
      .affirms,
      list(
        """
        YES PRESENT KNOWN_PRESENT POSITIVE DETECTED SEEN CONFIRMED DEFINITE JA VORHANDEN POSITIV
        GESICHERT NACHWEISBAR OUI PRÉSENT PRÉSENTE POSITIF SÍ SI PRESENTE POSITIVO POSITIVA
        """)
    ),
    (
      .denies,
      list(
        """
        NO NONE ABSENT KNOWN_ABSENT NEGATIVE NOT_DETECTED NOT_SEEN NOT_PRESENT NONE_SEEN EXCLUDED
        RULED_OUT REFUTED NEIN KEIN KEINE KEINER NEGATIV NICHT_VORHANDEN NICHT_NACHWEISBAR
        AUSGESCHLOSSEN NON ABSENTE AUCUN AUCUNE NÉGATIF NÉGATIVE AUSENTE NEGATIVO NEGATIVA NINGUNO
        """)
    ),
    (
      .isOpen,
      list(
        """
        POSSIBLE PROBABLE SUSPECTED EQUIVOCAL INDETERMINATE UNKNOWN UNCERTAIN VERDACHT FRAGLICH
        UNLIKELY UNBEKANNT SUSPECTÉ POSIBLE
        """)
    ),
  ]

  /// HL7's table 0136 and its flags.
  private static let flags: [String: CodedAnswer] = [
    "Y": .yes, "J": .yes, "TRUE": .yes, "N": .no, "FALSE": .no, "DET": .present, "ND": .absent,
    "ABS": .absent, "POS": .positive, "NEG": .negative,
  ]

  private static func list(_ text: String) -> Set<String> {
    Set(text.split(whereSeparator: \.isWhitespace).map(String.init))
  }
}
