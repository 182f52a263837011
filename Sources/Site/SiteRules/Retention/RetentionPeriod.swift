import Base
import Cases
import Dicom
import Messages
import SiteMessages

/// Says how long the rules keep one study (docs/operate/retention.md#see-what-is-due).
///
/// Invariant: a further part, label, birth date or fitting rule never shortens a known period.
public struct RetentionPeriod: Equatable, Sendable {
  /// What the files of one object state.
  public struct Part: Sendable {
    public var dicom: DicomAttributes
    /// The labels that apply to all of the files.
    public var labels: [Label]
    /// Whether staff or a correction have given the files to another person than they name.
    public var namesFormerPatient: Bool
    /// Whether the files are pictures of the examination. Others need no date of their own.
    public var isScan: Bool

    public init(
      _ dicom: DicomAttributes, labels: [Label] = [], namesFormerPatient: Bool = false,
      isScan: Bool = true
    ) {
      self.isScan = isScan
      self.dicom = dicom
      self.labels = labels
      self.namesFormerPatient = namesFormerPatient
    }
  }

  /// All that the rules need to know of a study.
  public struct Study: Sendable {
    public var parts: [Part]
    /// The labels of single files, and those that a narrower level overrides.
    public var otherLabels: [Label] = []
    /// The birth dates in the patient's row.
    public var birthDates: [String] = []
    /// The birth dates of those who may be the same person.
    public var possibleBirthDates: [String] = []

    public init(parts: [Part]) { self.parts = parts }
  }

  /// The end of a period.
  public enum End: Equatable, Sendable {
    /// The last day, as the number YYYYMMDD.
    case day(Int, rule: String)
    case never(rule: String)
    case noRule(String)
    case inDoubt(String)
  }

  public let end: End
  /// The names of the rules that fit the study.
  public let rules: Set<String>

  /// The days with which the clock of a device begins after a reset.
  private static let resetDays = [19_800_101, 20_000_101]
  /// The birth dates that systems and people enter for an unknown one.
  private static let placeholderBirths = resetDays + [19_010_101, 19_111_111, 19_700_101]
  private static let firstDigitalDay = 19_710_101
  private static let year = 10_000

  public init(of study: Study, under all: [RetentionRule]) {
    let labels = study.parts.flatMap(\.labels) + study.otherLabels
    // A series without a modality may have any.
    let fitting = all.filter { rule in
      rule.fits(labels) && study.parts.contains { $0.modality.isEmpty || rule.fits($0.modality) }
    }
    rules = Set(fitting.map(\.name))
    if let rule = fitting.first(where: { $0.years == 0 }) {
      end = .never(rule: rule.name)
    } else if let part = study.parts.first(where: { part in
      !fitting.contains { $0.fits(part.modality) && $0.fits(part.labels) }
    }) {
      let series = part.modality.isEmpty ? "one of its series" : "its \(part.modality) series"
      end = .noRule(fitting.isEmpty ? "no rule fits it" : "no rule fits \(series)")
    } else {
      end = Self.end(of: study, under: fitting)
    }
  }

  private static func end(of study: Study, under rules: [RetentionRule]) -> End {
    let days = study.parts.compactMap { number($0.dicom.studyDate) }
    let hasUndatedScan = study.parts.contains { $0.isScan && number($0.dicom.studyDate) == nil }
    guard let day = days.max(), !hasUndatedScan else {
      return .inDoubt("its date is unknown")
    }
    guard day >= firstDigitalDay, !resetDays.contains(day) else {
      return .inDoubt("its date may be that of a clock that was never set")
    }
    func plausible(_ texts: [String]) -> [Int] {
      texts.compactMap { number(Patient.birthDate(from: $0)) }.filter { day - $0 < 121 * year }
    }
    let own = study.parts.filter { !$0.namesFormerPatient }.map(\.dicom.birthDate)
    var birth = plausible(own + study.birthDates).filter { !placeholderBirths.contains($0) }.max()
    guard birth ?? 0 <= day else { return .inDoubt("its date is before the patient's birth") }
    if let known = birth {
      // The age comes from the worklist, and the date from the clock of the device.
      let ages = study.parts.filter { !$0.namesFormerPatient }.map(\.dicom.age).compactMap(years)
      guard ages.allSatisfy({ $0 > 120 || known + ($0 - 1) * year <= day }) else {
        return .inDoubt("its date is too early for the age that it states")
      }
      let others = plausible(
        study.birthDates + study.possibleBirthDates + study.parts.map(\.dicom.birthDate))
      // An age counts only if it contradicts the birth date.
      let byAge = study.parts.compactMap { years(in: $0.dicom.age) }.map { day - $0 * year }
        .filter { $0 - year >= known }
      birth = ([known] + others.filter { $0 <= day } + byAge).max()
    }
    if birth == nil, let rule = rules.first(where: { $0.untilAge > 0 }) {
      return .inDoubt("the rule '\(rule.name)' needs the birth date, which is unknown")
    }
    let ends = rules.map { rule in
      let last = max(day + Int(rule.years) * year, (birth ?? 0) + Int(rule.untilAge) * year)
      // Most years have no 29 February.
      return (day: last % year == 229 ? last + 72 : last, rule: rule.name)
    }
    let latest = ends.max { ($0.day, $1.rule) < ($1.day, $0.rule) }
    return latest.map { .day($0.day, rule: $0.rule) } ?? .noRule("no rule fits it")
  }

  /// Returns a date as the number YYYYMMDD, or nil if the text is none.
  public static func number(_ text: String) -> Int? { CalendarDay(text).flatMap { Int($0.text) } }

  /// Returns the day that has begun in all time zones, as the number YYYYMMDD.
  public static func day(at time: Timestamp) -> Int {
    number(timeText(time - Duration.hours(12))) ?? 0
  }

  /// Returns a number YYYYMMDD as YYYY-MM-DD.
  public static func text(_ day: Int) -> String {
    "\(day / year)-\(String(100 + day / 100 % 100).suffix(2))-\(String(100 + day % 100).suffix(2))"
  }

  /// Returns the whole years of an age such as 054Y or 018M.
  private static func years(in age: String) -> Int? {
    guard age.count == 4, let count = UInt16(age.dropLast()) else { return nil }
    let units: [Character: Int] = ["Y": 1, "M": 12, "W": 53, "D": 366]
    return age.last.flatMap { units[$0] }.map { Int(count) / $0 }
  }
}

extension RetentionPeriod.Part {
  fileprivate var modality: String { dicom.modality.withoutOuterBlanks.uppercased() }
}

extension RetentionRule {
  fileprivate func fits(_ modality: String) -> Bool {
    modalities.isEmpty || modalities.contains(modality)
  }

  fileprivate func fits(_ labels: [Label]) -> Bool {
    labelKey.isEmpty
      || labels.contains {
        $0.key == labelKey
          && (labelValue.isEmpty
            || $0.value.withoutOuterBlanks.lowercased() == labelValue.lowercased())
      }
  }
}
