import Messages
import SiteMessages

/// The regions of the body that a series shows, by its descriptions
/// (docs/use/priors.md#which-series-fits).
package struct BodyRegions: Sendable, Equatable {
  /// The regions that the most specific description names. Empty if none names any.
  package let stated: Set<String>
  /// The stated regions with those that the series may show too. Body Part Examined has room for
  /// only one region of a scan from the neck to the pelvis.
  package let possible: Set<String>
  /// The regions that Body Part Examined names.
  package let examined: Set<String>

  /// Whether the body has each stated region twice, so that a series should state its side.
  package var isPaired: Bool { !stated.isEmpty && stated.isSubset(of: Self.paired) }

  /// The stated regions that are parts of a limb.
  package var limbs: Set<String> { stated.intersection(Self.paired).subtracting(["breast"]) }

  package init(_ dicom: DicomAttributes, _ acquisition: Acquisition) {
    let part = StandardValues.bodyPart(dicom.bodyPart)
    let coded = Set(acquisition[.anatomy]?.split(separator: "+").map(String.init) ?? [])
    let texts = [dicom.seriesDescription, part, dicom.studyDescription]
    let named: [Set<String>] = texts.map(Self.named)
    // In a radiograph or beside a limb, WB means weight bearing.
    let mayBeWhole =
      ["PT", "NM", "CT", "MR"].contains(dicom.modality)
      && named.allSatisfy { $0.isDisjoint(with: Self.paired) }
    var sources: [Set<String>] = dicom.modality == "MG" ? [["breast"]] : []
    for (text, regions) in zip(texts, named) {
      let isWhole = mayBeWhole && DescriptionWords(text).has("WB")
      sources.append(isWhole ? regions.union(Self.trunk) : regions)
    }
    sources.append(coded)
    let isTelling = !part.isEmpty && !Self.vague.contains(part)
    let own = sources.first { !$0.isEmpty } ?? (isTelling ? [part.lowercased()] : [])
    stated = own
    examined = named[1]
    possible =
      own.isDisjoint(with: Self.trunk)
      ? own : sources.reduce(own) { $0.union($1.intersection(Self.trunk)) }
  }

  /// Returns the regions that a text names.
  static func named(by text: String) -> Set<String> {
    let words = DescriptionWords(text)
    if words.isEmpty { return [] }
    var found = Set(regions.filter { words.has($0.words) }.map(\.value))
    if words.has("WHOLEBODY TOTALBODY GANZK* SKULLBASETO EYESTO VERTEXTO") {
      found.formUnion(trunk)
    }
    if words.has("CAP TAP") { found.formUnion(["chest", "abdomen", "pelvis"]) }
    if words.has("SPINE RACHIS WS") {
      found.formUnion(spines.filter { words.has($0.words) }.map(\.value))
    }
    // Bones and the pancreas have a head or a neck too.
    if words.has("FEMORAL HUMERAL RADIAL FIBULAR PANCREATIC SCHENKELHALS* HEADFIRST CRANIOCAUDAL") {
      found.subtract(["head", "neck"])
    }
    return found
  }

  private static let trunk: Set = ["neck", "chest", "abdomen", "pelvis"]
  private static let paired: Set = [
    "breast", "shoulder", "arm", "elbow", "wrist", "hand", "hip", "leg", "knee", "ankle", "foot",
  ]
  /// Values of Body Part Examined that many regions share.
  private static let vague: Set = ["SPINE", "EXTREMITY", "BODY", "OTHER", "LIMB", "JOINT", "BONE"]

  private static let spines: [DescriptionWords.Meaning] = [
    ("cervical spine", "CERVICAL WHOLE"), ("thoracic spine", "THORACIC DORSAL WHOLE"),
    ("lumbar spine", "LOMBAIRE WHOLE"),
  ]

  private static let regions: [DescriptionWords.Meaning] = [
    (
      "head",
      """
      HEAD HEADNECK BRAIN* SKULL CRANIAL CRANIUM CRANE CRANIO CRANEO CEREBR* KOPF SCHAEDEL* \
      SCHÄDEL* HIRN* CCT TETE ORBIT* SINUS SINUSES NNH SELLA PITUITARY IAC FACIAL ENCEFALO
      """
    ),
    ("neck", "NECK* HALS COU CUELLO COLLO CAROTID* THYROID LARYNX"),
    (
      "chest",
      """
      CHEST* THORAX* TORAX TÓRAX TORACE LUNG LUNGS LUNGE LUNGEN LUNGENFENSTER LUNGENEMBOLIE \
      PULMON* CXR HRCT CTPA MEDIASTIN* RIB RIBS
      """
    ),
    ("heart", "HEART CARDIAC CORONARY HERZ COEUR"), ("breast", "BREAST* MAMM* SEIN"),
    (
      "abdomen",
      """
      ABD ABDO* ABDPEL* ADDOME BAUCH OBERBAUCH* UNTERBAUCH* LIVER LEBER FOIE PANCREA* PANKREAS \
      KIDNEY* RENAL NIERE NIEREN NEBENNIERE* ADRENAL* SPLEEN MRCP COLON BOWEL KUB
      """
    ),
    ("pelvis", "PEL PELV* BECKEN* BASSIN PROSTA* BLADDER UTERUS RECTUM"),
    ("cervical spine", "CSPINE CTSPINE HWS"), ("thoracic spine", "TSPINE TLSPINE BWS"),
    ("lumbar spine", "LSPINE LSSPINE TLSPINE LUMBAR LUMBOSACRAL LWS"),
    ("shoulder", "SHOULDER* SCHULTER* EPAULE HOMBRO CLAVIC*"),
    ("arm", "ARM FOREARM HUMERUS OBERARM UNTERARM"), ("elbow", "ELBOW* ELLENBOGEN* COUDE CODO"),
    ("wrist", "WRIST* HANDGELENK POIGNET"), ("hand", "HAND HANDS FINGER* THUMB DAUMEN"),
    ("hip", "HIP HIPS HUEFT* HÜFT* HANCHE CADERA FEMORALHEAD FEMORALNECK SCHENKELHALS*"),
    ("leg", "LEG LEGS THIGH FEMUR TIBIA CALF OBERSCHENKEL UNTERSCHENKEL"),
    ("knee", "KNEE* KNIE* GENOU RODILLA PATELLA"),
    ("ankle", "ANKLE* OSG SPRUNGGELENK* CHEVILLE TOBILLO"), ("foot", "FOOT TOE TOES FUSS PIED"),
  ]
}
