import Dicom

/// The words of which a diagnosis may consist without an approval.
extension Lexicon {
  /// The names of coding systems, without their numbers.
  static let systems = Lexicon([
    """
    icd icdo icdcm icdgm cm gm who sct snomed snomedct ct snm srt loinc ln radlex mesh msh icpc hpo
    orpha tnm uicc ajcc figo ao ota local cie cim mkb мкб
    """
  ])

  /// What describes a finding, and is none by itself.
  static let qualifiers = Lexicon(
    [
      connectives, places, anatomy,
      """
      code report follow up followup pathology correction an is are was seen due other others
      acute subacute chronic old new recent prior previous early late mild moderate severe very
      slight minimal marked extensive advanced high low intermediate grade grad grado stage stadium
      type typ class category level score group bi pi li ti rads birads pirads lirads tirads ii iii
      iv vi ia ib ic iia iib iiia iiib iiic iva ivb ypt pt ptis tis nos nec unspecified unknown
      indeterminate uncertain suspected suspicious suspicion probable probably possible likely
      unlikely confirmed excluded rule evidence sign signs significant relevant positive primary
      secondary recurrent residual stable progressive regressive healed healing active inactive
      treated postoperative status congenital acquired traumatic idiopathic degenerative
      inflammatory infectious viral bacterial fungal benign malignant borderline invasive situ focal
      multifocal diffuse multiple single solitary local localized generalized complete incomplete
      full thickness displaced nondisplaced comminuted open closed simple complex compression stress
      insufficiency horizontal vertical longitudinal transverse oblique spiral bucket handle flap
      root horn solid subsolid cystic calcified enlarged small large giant cell cells clear squamous
      papillary follicular medullary lobular mucinous serous transitional basal pilocytic anaplastic
      multiforme mutant wildtype differentiated well poorly triple ischemic ischaemic hemorrhagic
      haemorrhagic embolic lacunar subdural epidural subarachnoid intracerebral intraventricular
      interstitial obstructive restrictive congestive dilated hypertrophic fatty ground glass white
      grey gray matter tension community aspiration cognitive rheumatoid diabetic macular
      proliferative avascular foreign support device devices mm cm ml percent pleomorphic atypical
      typical dense density doubtful akut chronisch alt frisch leicht mäßig schwer gutartig bösartig
      benigne maligne verdacht auf zustand ausschluss unauffällig auffällig degenerativ disloziert
      hinterhorn vorderhorn aigu aiguë chronique bénin bénigne malin agudo aguda crónico crónica
      benigno benigna maligno maligna acuto acuta cronico cronica interno interna externo externa
      interne externe mediale остр хроническ злокачественн доброкачественн ишемическ медиальн
      латеральн степен стади правосторонн левосторонн двусторонн очагов признаков
      急性 慢性 良性 恶性 悪性 陈旧性 轻度 中度 重度 多发 内侧 外侧 内側 外側 明显 疑似 级 型 期 性 急性期
      급성 만성 양성 악성
      """,
    ], adding: denials.words.union(systems.words))

  /// Names of people in names of diseases, and words that are common names. They count only beside
  /// a finding.
  static let namesOfPeople = Lexicon([
    """
    addison baker bankart barrett bechterew bennett bosniak budd burkitt chiari colles crohn cushing
    dandy dupuytren ewing fallot galeazzi garden gleason graves hashimoto hill hodgkin huntington
    jefferson jones kaposi kellgren klatskin lawrence legg lisfranc marfan meckel modic monteggia
    morton osgood paget pancoast parkinson perthes rathke sachs salter harris scheuermann schlatter
    schmorl segond smith sudeck tarlov walker warthin weber wilms wilson zenker klein gross long
    short ball bell berry
    """
  ])

  static let findings = Lexicon([
    """
    abnormal abnormality abnormalities abscess adhesion aneurysm angina anomaly appendicitis ards
    arrhythmia artefact artifact ascites asthma atelectasis atrophy avm avulsion bleed bleeding
    block bronchiectasis bruise bulge bulging bulla bullae calcification calculus calculi cancer
    carcinoid carcinoma cardiomediastinum cataract cavitation cavity cirrhosis clot collapse
    collection concussion congestion consolidation contusion copd covid cyst dcis defect deformity
    degeneration demented dementia alzheimer demyelination detachment diabetes dilatation dilation
    disease dislocation disorder dissection diverticulum diverticula drusen dvt edema oedema
    effusion embolism embolus emboli emphysema empyema enlargement epilepsy erosion extrusion
    failure fibroid fibrosis finding findings fistula fluid fracture gallstone ganglion gbm gist
    glaucoma goiter goitre gout hcc headache healthy hemorrhage haemorrhage hernia herniation hgg
    hydrocephalus hypertension idh ild ileus impairment impingement implant infarct infarction
    infection infiltrate infiltration inflammation influenza injury instability intussusception
    ischemia ischaemia laceration lcis lesion leukemia leukaemia lgg loosening luxation malformation
    malignancy mass mci metastasis metastases metastatic ms necrosis neoplasm nevus nodule nodular
    nonunion normal nsclc oa obstruction occlusion opacity opacities osteophyte pacemaker pain palsy
    perforation plaque pneumonia pneumothorax pneumoperitoneum hemothorax haemothorax polyp
    pregnancy prolapse prosthesis protrusion rcc recurrence reflux relapse remission rupture sarcoid
    sarcoma scar scarring sclc sclerosis scoliosis seizure sepsis shift slap spasm sprain spur
    stenosis stone strain stricture stroke subluxation swelling syndrome tb tear thickening thrombus
    torn torsion trauma tuberculosis tumor tumour ulcer unremarkable varices volvulus wound control
    spondylolisthesis hepatocellular urothelial neuroendocrine osteoporosis ankylosing
    basophil eosinophil erythroblast granulocyte lymphocyte monocyte neutrophil platelet
    befund normalbefund riss ruptur fraktur erguss ödem oedem zyste karzinom krebs metastase infarkt
    blutung entzündung läsion vorfall prolaps verschluss aneurysma embolie abszess knoten rundherd
    raumforderung stauung infiltrat pneumonie emphysem atelektase demenz morbus syndrom sarkom
    schlaganfall zirrhose prellung verletzung hernie tuberkulose gesund rezidiv schaden
    déchirure épanchement kyste tumeur lésion nodulaire infarctus hémorragie anévrisme maladie
    carcinome métastase anomalie œdème entorse
    rotura desgarro fractura derrame quiste cáncer lesión nódulo infarto hemorragia neumonía
    neumotórax enfermedad hallazgos metástasis embolia
    rottura frattura versamento cisti tumore lesione polmonite emorragia malattia ruptura fratura
    cisto lesão doença scheur breuk fractuur kanker afwijkingen
    перелом разрыв опухол рак кист пневмони инфаркт инсульт отек выпот метастаз грыж стеноз норм
    патологи глиом менингиом аденом карцином лимфом туберкулез артроз артрит аневризм кровоизлияни
    эмфизем пневмоторакс цирроз фиброз повреждени образовани гидроцефали болезн синдром
    癌 瘤 炎 肿瘤 骨折 撕裂 损伤 积液 囊肿 结节 肿块 梗死 梗塞 出血 水肿 转移 狭窄 结石 结核 气胸 气肿 正常 异常 腺癌 鳞癌
    胶质瘤 脑膜瘤 淋巴瘤 动脉瘤 硬化 纤维化 突出 椎间盘 栓塞 腫瘍 断裂 損傷 嚢胞 結節 転移 異常 胸水 気胸 髄膜腫 神経膠腫
    がん 골절 종양 암 폐렴 파열 낭종 결절 출혈 정상 기흉 뇌경색
    κάταγμα όγκος καρκίνος πνευμονία ρήξη κύστη φυσιολογικό
    كسر ورم سرطان التهاب رئوي طبيعي שבר גידול סרטן תקין
    złamanie guz zapalenie torbiel kırık tümör kist pnömoni yırtık
    """
  ])

  static let prefixes = Lexicon([
    """
    no non anti brady dys endo epi extra hemi hyper hypo infra inter intra macro makro meta micro
    mikro multi neo oligo pan para peri poly post pre pseudo retro sub supra tachy teil
    """
  ])

  /// The stems of medical words, without the vowel that joins them.
  static let stems = Lexicon(
    [
      """
      aden adip adrenal amyloid angi ankyl aort append appendic arachnoid arter arteri arthr astr
      ather atel blast bronch bronchi bronchiol burs calcin capsul carcin cardi kardi caps cavern
      cellul cephal cerebr cervic chol cholangi chole choledoch cholesteat chondr chord chori chrom
      col condyl coni cortic cost cox crani cyst zyst cyt zyt dendr derm dermat desm disc diverticul
      divertikul duoden embol embryon encephal enzephal enter ependym epididym epitheli esophag
      oesophag ösophag fasci fibr gangli gastr germin gli glomerul gon granul hamart hem haem häm
      hemangi haemangi hämangi hemat haemat hämat hepat histi hydr hygr hyster ile kerat kyph
      laryng lei leuk leuc lip lith lord lymph mast mastoid mediastin medull melan mening menisc
      mesotheli metr muc my myc myel myx nephr neur neurin odont onc oophor opt orch oste ot
      pancreat pankreat papill parot pericard perikard periton pharyng phe phleb pine plasm plasmac
      pleur pneum pneumon por proct prolactin prostat pulmon pyel radicul retin rhabd rhin sacr
      salping sarc sarcoid sarkoid schwann scler skler scoli skoli semin ser sial silic sinus splen
      spondyl steat sten syring synov synovi ten tend tendin terat thec thromb thym thyr thyroid
      tonsill trache ureter urethr ur vascul vaskul ventricul xanth
      """
    ], adding: Lexicon([anatomy]).words.filter { $0.count >= 4 && $0.first?.isASCII == true })

  static let endings = Lexicon([
    """
    oma omas omata om ome omatosis itis ite osis oses ose osi iasis pathy pathie patia pathia megaly
    megalie megalia algia algie ectasia ectasis ektasie cele zele lysis lyse malacia malazie penia
    penie plasia plasie trophy trophie emia aemia ämie ectomy ektomie thorax
    """
  ])
}
