(* The commit rule of src/engine/order/decide.rs as a relation, and the proof that its decisions never conflict.
   README.md explains the hypotheses, and what is not covered. *)
Require Import Arith Lia.

(* One epoch. Rounds start at 1, and leader slots are numbered in their order from 0. *)
Class model (block : Type) := {
  (* The blocks that any correct replica ever inserts into its DAG. *)
  accepted : block -> Prop;
  who : block -> nat;
  round : block -> nat;
  parent : block -> block -> Prop;
  quorum : (nat -> Prop) -> Prop;
  (* The round of a slot, and the round that votes on it. *)
  slot_round : nat -> nat;
  vote : nat -> nat;
  (* The block of a slot that a block votes for, and whether it finds that block timely. *)
  support : block -> nat -> option block;
  timely : block -> nat -> Prop
}.

Section Rule.
Context {block : Type} {M : model block}.

(* A quorum of authors has blocks of round r that satisfy P. *)
Definition Q r (P : block -> Prop) := quorum (fun a => exists b, who b = a /\ (accepted b /\ round b = r) /\ P b).

Definition no_twins r a := forall x y,
  accepted x /\ round x = r -> accepted y /\ round y = r -> who x = a -> who y = a -> x = y.

Hypothesis intersection : forall r A B, quorum A -> quorum B -> exists a, A a /\ B a /\ no_twins r a.
Hypothesis parent_quorum : forall b r, accepted b -> round b = S r -> 0 < r -> Q r (parent b).
Hypothesis support_in_slot : forall v s l, accepted v -> support v s = Some l -> accepted l /\ round l = slot_round s.

Inductive past : block -> block -> Prop :=
| past_one b p : parent b p -> past b p
| past_more b p c : parent b p -> past p c -> past b c.

Definition votes s l v := support v s = Some l.
Definition votes_timely s l v := votes s l v /\ timely v s.
Definition certifies s P c := Q (vote s) (fun v => parent c v /\ P v).
Definition direct s P := Q (S (vote s)) (certifies s P).
Definition under a s P := exists c, past a c /\ round c = S (vote s) /\ certifies s P c.
Definition may_anchor s t := S (vote s) < slot_round t.

(* [Some l] commits the block l, and [None] skips the slot. *)
Inductive decided : nat -> option block -> Prop :=
| direct_skip s : Q (vote s) (fun v => support v s = None) -> decided s None
| direct_commit s l : direct s (votes s l) -> decided s (Some l)
| indirect s t a d :
    may_anchor s t -> decided t (Some a) ->
    (forall u, u < t -> may_anchor s u -> decided u None) ->
    match d with Some l => under a s (votes s l) | None => forall l, ~ under a s (votes s l) end ->
    decided s d.

Definition anchor s a := exists t,
  may_anchor s t /\ decided t (Some a) /\ forall u, u < t -> may_anchor s u -> decided u None.

(* The two extents of a committed block. *)
Definition whole s l := direct s (votes_timely s l) \/ exists a, anchor s a /\ under a s (votes_timely s l).
Definition arrived s l :=
  Q (vote s) (fun v => ~ votes_timely s l v) \/ exists a, anchor s a /\ ~ under a s (votes_timely s l).

(* Two quorums of one round share a block. *)
Lemma meet r P R : Q r P -> Q r R -> exists b, (accepted b /\ round b = r) /\ P b /\ R b.
Proof.
  intros p q. destruct (intersection r _ _ p q) as (a & (x & ? & ? & ?) & (y & ? & ? & ?) & unique).
  assert (x = y) by (apply unique; assumption). subst y. eauto.
Qed.

Lemma direct_has_certificate s P : direct s P -> exists c, certifies s P c.
Proof. intro d. destruct (meet _ _ _ d d) as (c & _ & ? & _). eauto. Qed.

Lemma direct_is_under s P a : direct s P -> accepted a -> S (vote s) < round a -> under a s P.
Proof.
  intro d. remember (round a) as r eqn:e. revert a e. induction r; intros a e known above; [lia|].
  pose proof (parent_quorum a r known (eq_sym e) ltac:(lia)) as q. destruct (Nat.eq_dec r (S (vote s))) as [->|].
  - destruct (meet _ _ _ q d) as (c & [] & ? & ?). exists c. auto using past_one.
  - destruct (meet _ _ _ q q) as (p & [] & ? & _). destruct (IHr p) as (c & ? & ?); [auto|auto|lia|].
    exists c. eauto using past_more.
Qed.

Lemma committed_has_certificate s l : decided s (Some l) -> exists c, certifies s (votes s l) c.
Proof.
  intro d. inversion d as [| |? ? ? ? _ _ _ u]; subst; [eauto using direct_has_certificate|].
  destruct u as (c & _ & _ & ?). eauto.
Qed.

Lemma anchor_sees s t a P : direct s P -> may_anchor s t -> decided t (Some a) -> under a s P.
Proof.
  intros d above (c & q)%committed_has_certificate. destruct (meet _ _ _ q q) as (v & (known & _) & (_ & e) & _).
  destruct (support_in_slot _ _ _ known e) as (? & same). apply direct_is_under; auto. rewrite same. exact above.
Qed.

Lemma one_twin s l m : decided s (Some l) -> decided s (Some m) -> l = m.
Proof.
  intros (c & p)%committed_has_certificate (e & q)%committed_has_certificate.
  destruct (meet _ _ _ p q) as (v & _ & (_ & ?) & (_ & ?)). unfold votes in *. congruence.
Qed.

Lemma skip_is_final s d : Q (vote s) (fun v => support v s = None) -> decided s d -> d = None.
Proof.
  destruct d; [|auto]. intros p (c & q)%committed_has_certificate.
  destruct (meet _ _ _ p q) as (v & _ & ? & (_ & ?)). unfold votes in *. congruence.
Qed.

Lemma commit_is_final s l d : direct s (votes s l) -> decided s d -> d = Some l.
Proof.
  intros p q. pose proof (direct_commit _ _ p) as c. destruct d; [f_equal; eauto using one_twin|].
  inversion q as [? skip| |? t a ? ? ? _ none]; subst.
  - symmetry. eauto using skip_is_final.
  - destruct (none l). eauto using anchor_sees.
Qed.

Theorem agreement s d : decided s d -> forall e, decided s e -> d = e.
Proof.
  induction 1 as [| |s t a d above at_t IHt before IHbefore rule]; intros e other.
  - symmetry. eauto using skip_is_final.
  - symmetry. eauto using commit_is_final.
  - pose proof (indirect _ _ _ _ above at_t before rule) as ours.
    inversion other as [| |? t' a' ? above' at_t' before' rule']; subst;
      [eauto using skip_is_final|eauto using commit_is_final|].
    destruct (lt_eq_lt_dec t t') as [[less| <-]|less].
    + discriminate (IHt _ (before' _ less above)).
    + injection (IHt _ at_t') as <-.
      destruct d, e; [f_equal; eauto using one_twin|destruct (rule' _ rule)|destruct (rule _ rule')|auto].
    + discriminate (IHbefore _ less above' _ at_t').
Qed.

Lemma one_anchor s a b : anchor s a -> anchor s b -> a = b.
Proof.
  intros (t & p & dt & bt) (u & q & du & bu). destruct (lt_eq_lt_dec t u) as [[less| <-]|less].
  - discriminate (agreement _ _ dt _ (bu _ less p)).
  - eauto using one_twin.
  - discriminate (agreement _ _ du _ (bt _ less q)).
Qed.

Theorem extent_agreement s l : whole s l -> arrived s l -> False.
Proof.
  intros w [late|(a & is_anchor & none)].
  - assert (exists c, certifies s (votes_timely s l) c) as (c & q).
    { destruct w as [|(? & _ & c & _ & _ & ?)]; eauto using direct_has_certificate. }
    destruct (meet _ _ _ late q) as (v & _ & ? & _ & ?). auto.
  - apply none. destruct w as [d|(b & other & ?)].
    + destruct is_anchor as (t & ? & ? & _). eauto using anchor_sees.
    + rewrite (one_anchor _ _ _ is_anchor other). auto.
Qed.
End Rule.
